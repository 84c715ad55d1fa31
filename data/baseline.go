package data

import (
	"fmt"
	"slices"
	"strings"

	"carillon/internal/data/records"
	"carillon/internal/data/schema"
	"carillon/internal/english"
)

// CheckBaseline returns an error unless a column has predictions of the kind that the examples need: for the validation
// ones, or for all. column may be "".
func (c *Corpus) CheckBaseline(column string, all bool) error {
	if column == "" {
		return nil
	}
	examples, err := c.WithBaseline(column)
	if err != nil {
		return err
	}
	var scored []records.Record
	classes := map[string]bool{}
	for _, x := range examples {
		classes[fold(x.Label)] = true
		if all || x.Validation {
			scored = append(scored, x.Record)
		}
	}
	switch first := c.examples[0]; {
	case len(scored) == 0:
		return fmt.Errorf("baseline: %s; there is no validation set: set val_set_size or test_datasets, or leave it out", column)
	case !schema.HasField(scored, column) && earlierForm.MatchString(column):
		return fmt.Errorf("baseline: %s; the data does not go back that far", column)
	case !schema.HasField(scored, column):
		return fmt.Errorf("baseline: no column %q; the columns are %s", column, english.ListNames(records.FieldNames(scored), column))
	case first.Type == schema.TypeText:
		return fmt.Errorf("baseline: %s; plain texts have no output to compare it with", column)
	}
	if !slices.ContainsFunc(examples, func(x schema.Example) bool {
		other, ok := x.AnsweredBy(column)
		return ok && (all || x.Validation) && classes[fold(other.Label)]
	}) {
		value, _ := records.LookUp(scored[0].Fields, column)
		return fmt.Errorf("baseline: column %q has values such as %q; expected predictions that look like the output",
			column, records.Text(value))
	}
	return nil
}

func fold(class string) string { return strings.ToLower(strings.TrimSpace(class)) }
