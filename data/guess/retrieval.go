package guess

import (
	"fmt"
	"slices"

	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
)

// asRetrieval fills in the missing settings of a dataset of queries and their documents. ok is false for any other
// dataset. Two text columns could just as well be a prompt and its completion. So they count as retrieval data only
// if the type or the task asks for retrieval, or if they have conventional names, such as anchor and positive.
func (t *table) asRetrieval(d job.Dataset) (_ job.Dataset, ok bool, err error) {
	datasetAsks := d.Type == schema.TypeRetrieval || (d.Type == "" && d.FieldNegative != "")
	onlyTaskAsks := !datasetAsks && d.Type == "" && t.Retrieves
	isAsked := datasetAsks || onlyTaskAsks
	namesMayDecide := t.Task == "" && d.IsBare()
	if !isAsked && !namesMayDecide {
		return d, false, nil
	}

	d.Type = schema.TypeRetrieval
	output := t.column(d.Output)
	hasClassesOrNumbers := output != nil && (output.Kind == Class || output.Kind == Number)
	if hasClassesOrNumbers && !datasetAsks {
		return d, false, nil
	}

	s, schemaErr := schema.New(d, t.records)
	namesFit := schemaErr == nil
	switch {
	case namesFit && datasetAsks:
		return d, true, nil
	case namesFit:
		// Check the values too: a column named "positive" may hold vote counts.
		positives := t.column(s.Output())
		hasDocuments := positives == nil || 2*positives.numbers <= positives.filled
		return d, hasDocuments, t.checkNoLabel(d, s)
	case !isAsked:
		return d, false, nil
	}

	// The task accepts other record types too, so look for signs of those.
	if onlyTaskAsks {
		inputs := d.InputColumns()
		if score := t.pairScore(); score != nil && inputs == nil && t.RecordType != schema.TypeRegression {
			return d, true, fmt.Errorf("%q may score pairs of texts, which task_type %s would ignore: set task_type: %s, or set input "+
				"and output to a query and its document, or to a text and its class", score.Name, t.Task, tasks.Similarity)
		}
		if d.Output == "" && len(t.targets(t.free(inputs...), t.RecordType)) > 0 {
			return d, false, nil
		}
	}

	// The columns do not have conventional names, so choose them by length. If text columns are left over, that is too
	// uncertain. Return the schema's error instead, which says which fields it expected.
	completed, leftOver := t.chooseByLength(d)
	if len(leftOver) > 0 {
		return completed, true, schemaErr
	}
	return completed, true, nil
}

// chooseByLength fills in the missing input and output of a retrieval dataset. It takes the text column with the fewest
// words for the query, and the next shortest for the document. It also returns the text columns that are left over.
func (t *table) chooseByLength(d job.Dataset) (_ job.Dataset, leftOver columns) {
	inputs := d.InputColumns()
	taken := slices.Concat(inputs, []string{d.Output, d.FieldNegative})
	texts := t.free(taken...).texts()
	slices.SortStableFunc(texts, func(a, b *Column) int { return a.words - b.words })

	if inputs == nil && len(texts) > 0 {
		d.Input = []string{texts[0].Name}
		texts = texts[1:]
	}
	if d.Output == "" && len(texts) > 0 {
		d.Output = texts[0].Name
		texts = texts[1:]
	}
	return d, texts
}

// pairScore returns the column of numeric labels or scores in a table with exactly two text columns, or nil.
func (t *table) pairScore() *Column {
	scores := t.free().where(func(c *Column) bool { return c.hinted(label|amount) && c.numbers > 0 })
	if len(scores) == 0 || len(t.free().texts()) != 2 {
		return nil
	}
	return scores[0]
}
