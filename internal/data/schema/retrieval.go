package schema

import (
	"fmt"
	"slices"
	"strings"

	"carillon/internal/data/records"
	"carillon/job"
)

// MaxDocuments is the most documents of a record, all of which are in one lane.
const MaxDocuments = 1000

// retrieval reads a query and its documents. The records of one query stay on one side of the validation split.
func (p *rowParser) retrieval(x *Example) {
	x.Text, x.Positives = p.text(keyText), p.documents(p.fields[keyPositive], p.value(keyPositive))
	x.Group = x.Text
	if x.Positives == nil {
		p.lack("field %q is empty: expected a text, or a list of texts", p.fields[keyPositive])
	}
	for _, name := range p.negatives {
		value, _ := records.LookUp(p.row.Fields, name) // a record may have fewer than others
		for _, text := range p.documents(name, value) {
			if slices.Contains(x.Positives, text) {
				p.fail("field %q has %.40q, as %q does; expected a document that does not answer the query",
					name, text, p.fields[keyPositive])
			}
			x.Negatives = append(x.Negatives, text)
		}
	}
	if n := len(x.Positives) + len(x.Negatives); n > MaxDocuments {
		p.fail("the query has %d documents; expected at most %d", n, MaxDocuments)
	}
}

// documents returns the texts in the value of a field: none, one, or a list.
func (p *rowParser) documents(name string, value any) (texts []string) {
	items, isList := records.ListOf(value)
	if !isList && value != nil && value != "" {
		items = []any{value}
	}
	for _, item := range items {
		text, _ := item.(string)
		if strings.TrimSpace(text) == "" {
			p.fail("field %q has %s; expected a text, or a list of texts", name, quoteValue(item))
		}
		texts = append(texts, text)
	}
	return texts
}

// numberedFields returns a field, unless it is "". After one such as negative_1 come negative_2 and so on, as far as there are any.
func numberedFields(first string, all []records.Record) []string {
	if first == "" {
		return nil
	}
	names := []string{first}
	if stem, ok := strings.CutSuffix(first, "_0"); ok && HasField(all, stem+"_1") {
		return append(names, numberedFields(stem+"_1", all)...)
	}
	stem, isNumbered := strings.CutSuffix(first, "_1")
	for n := 2; isNumbered && HasField(all, fmt.Sprint(stem, "_", n)); n++ {
		names = append(names, fmt.Sprint(stem, "_", n))
	}
	return names
}

// Documents returns what the example's Text is compared with, and the target of each: the positives with 1 and the negatives with
// 0, or the second text of a pair with its score in a unit.
func (x Example) Documents(unit job.Scale) (texts []string, targets []float64) {
	if x.Type == TypeRegression {
		return []string{x.Text2}, []float64{unit.Standardize(x.Value)}
	}
	return slices.Concat(x.Positives, x.Negatives),
		append(slices.Repeat([]float64{1}, len(x.Positives)), make([]float64, len(x.Negatives))...)
}

// Prompts returns those for the example's Text and for its Documents.
func (x Example) Prompts(p job.Prompts) (query, document string) {
	if x.Type == TypeRetrieval {
		return p.Query, p.Document
	}
	return p.Default, p.Default
}
