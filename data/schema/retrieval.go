package schema

import (
	"fmt"
	"slices"
	"strings"

	"carillon/data/records"
	"carillon/job"
)

// maxDocuments is the maximum number of documents in a record. All of them must fit into one micro-batch.
const maxDocuments = 1000

// retrieval parses a query and its documents. The query becomes the split key, so that it cannot occur in both the
// training and the validation set.
func (p *rowParser) retrieval(x *Example) {
	x.Text = p.text(keyText)
	x.Positives = p.documents(p.fields[keyPositive], p.value(keyPositive))
	x.SplitKey = x.Text
	if x.Positives == nil {
		p.failMissing("field %q is empty: expected a text, or a list of texts", p.fields[keyPositive])
	}

	for _, name := range p.negatives {
		// The field may be absent, because some records have fewer negatives than others.
		value, _ := records.LookUp(p.row.Fields, name)
		for _, text := range p.documents(name, value) {
			if slices.Contains(x.Positives, text) {
				p.fail("field %q has %.40q, as %q does; expected a document that does not answer the query",
					name, text, p.fields[keyPositive])
			}
			x.Negatives = append(x.Negatives, text)
		}
	}

	if n := len(x.Positives) + len(x.Negatives); n > maxDocuments {
		p.fail("the query has %d documents; expected at most %d", n, maxDocuments)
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

// numberedFields returns a field and its numbered successors in the records: for negative_1, also negative_2 and so
// on. The numbering must start at _0 or _1. It returns nil for an empty name.
func numberedFields(first string, all []records.Record) []string {
	if first == "" {
		return nil
	}

	names := []string{first}
	if !strings.HasSuffix(first, "_0") && !strings.HasSuffix(first, "_1") {
		return names
	}

	stem := first[:len(first)-1] // such as "negative_"
	firstNumber := int(first[len(first)-1] - '0')
	for n := firstNumber + 1; HasField(all, fmt.Sprint(stem, n)); n++ {
		names = append(names, fmt.Sprint(stem, n))
	}
	return names
}

// Documents returns the texts that the example's Text is compared with, and a target for each. Positives have the
// target 1, and negatives 0. For a scored pair, it returns the second text and the standardized score.
func (x Example) Documents(scale job.Scale) (texts []string, targets []float64) {
	if x.Type == TypeRegression {
		return []string{x.Text2}, []float64{scale.Standardize(x.Value)}
	}

	texts = slices.Concat(x.Positives, x.Negatives)
	targets = make([]float64, len(texts))
	for i := range x.Positives {
		targets[i] = 1
	}
	return texts, targets
}

// Prompts returns the prefixes, such as "query: ", that an embedding model expects before Text and the Documents.
func (x Example) Prompts(p job.Prompts) (query, document string) {
	if x.Type == TypeRetrieval {
		return p.Query, p.Document
	}
	return p.Default, p.Default
}
