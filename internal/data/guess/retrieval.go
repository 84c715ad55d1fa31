package guess

import (
	"fmt"
	"slices"

	"carillon/internal/data/schema"
	"carillon/job"
	"carillon/job/tasks"
)

// asRetrieval fills in the missing settings of a dataset of queries and their documents. ok is false for any other
// dataset. Two text columns could just as well be a prompt and its completion. So they count as retrieval data only
// if the type or the task asks for retrieval, or if they have conventional names, such as anchor and positive.
func (t *table) asRetrieval(d job.Dataset) (_ job.Dataset, ok bool, err error) {
	inputs := d.InputColumns()
	output := d.Output
	isGiven := d.Type == schema.TypeRetrieval || (d.Type == "" && d.FieldNegative != "")
	isWanted := isGiven || (d.Type == "" && t.Retrieves)
	if !isWanted && (t.Task != "" || !d.IsBare()) {
		return d, false, nil
	}

	d.Type = schema.TypeRetrieval
	if c := t.column(output); !isGiven && c != nil && (c.Kind == Class || c.Kind == Number) {
		return d, false, nil
	}

	s, schemaErr := schema.New(d, t.records)
	if schemaErr == nil {
		if isGiven {
			return d, true, nil
		}

		// The names fit, but check the values too: a column named "positive" may hold vote counts.
		c := t.column(s.Output())
		hasDocuments := c == nil || 2*c.numbers <= c.filled
		return d, hasDocuments, t.checkNoLabel(d, s)
	}

	switch {
	case !isWanted:
		return d, false, nil
	case !isGiven && inputs == nil && t.RecordType != schema.TypeRegression && t.pairScore() != nil:
		return d, true, fmt.Errorf("%q may score pairs of texts, which task_type %s would ignore: set task_type: %s, or set input "+
			"and output to a query and its document, or to a text and its class", t.pairScore().Name, t.Task, tasks.Similarity)
	case !isGiven && output == "" && len(t.targets(t.free(inputs...), t.RecordType)) > 0:
		return d, false, nil
	}

	// The columns do not have conventional names. Take the text column with the fewest words for the query, and the
	// next shortest for the document.
	taken := slices.Concat(inputs, []string{output, d.FieldNegative})
	texts := t.free(taken...).texts()
	slices.SortStableFunc(texts, func(a, b *Column) int { return a.words - b.words })
	if inputs == nil && len(texts) > 0 {
		d.Input = texts[:1].names()
		texts = texts[1:]
	}
	if output == "" && len(texts) > 0 {
		d.Output = texts[0].Name
		texts = texts[1:]
	}

	// If text columns are left over, choosing by length is too uncertain. Return the schema's error instead, which
	// says which fields it expected.
	if len(texts) > 0 {
		return d, true, schemaErr
	}
	return d, true, nil
}

// pairScore returns the column of numeric labels or scores in a table with exactly two text columns, or nil.
func (t *table) pairScore() *Column {
	scores := t.free().where(func(c *Column) bool { return c.hinted(label|amount) && c.numbers > 0 })
	if len(scores) == 0 || len(t.free().texts()) != 2 {
		return nil
	}
	return scores[0]
}
