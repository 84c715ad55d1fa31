package data

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"carillon/data/records"
	"carillon/data/schema"
	"carillon/internal/wordlist"
)

// CheckBaseline checks that a column can serve as a baseline, that is, as existing predictions whose scores are compared
// with the model's. The column must hold values of the same kind as the examples' outputs. Only validation examples are
// checked, unless scoresAll is set. An empty column name means no baseline, and is valid.
func (c *Corpus) CheckBaseline(ctx context.Context, column string, scoresAll bool) error {
	if column == "" {
		return nil
	}

	classes := map[string]bool{}
	for _, e := range c.examples {
		classes[normalize(e.Label)] = true
	}

	examples, err := c.examples.where(func(e entry) bool { return scoresAll || e.Validation }).load(ctx)
	if err != nil {
		return err
	}

	var scored []records.Record
	for _, x := range examples {
		scored = append(scored, x.Record)
	}

	switch first := c.examples[0]; {
	case len(scored) == 0:
		return fmt.Errorf("baseline: %s; there is no validation set: set val_set_size or test_datasets, or leave it out", column)
	case !schema.HasField(scored, column):
		return fmt.Errorf("baseline: no column %q; the columns are %s", column,
			wordlist.JoinBySimilarity(records.FieldNames(scored), column))
	case first.Type == schema.TypeText:
		return fmt.Errorf("baseline: %s; plain texts have no output to compare it with", column)
	}

	hasPrediction := func(x schema.Example) bool {
		predicted, ok := x.AnsweredBy(column)
		return ok && classes[normalize(predicted.Label)]
	}
	if !slices.ContainsFunc(examples, hasPrediction) {
		value, _ := records.LookUp(scored[0].Fields, column)
		return fmt.Errorf("baseline: column %q has values such as %q; expected predictions that look like the output",
			column, records.Text(value))
	}
	return nil
}

func normalize(class string) string { return strings.ToLower(strings.TrimSpace(class)) }
