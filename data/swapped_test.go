package data

import (
	"strings"
	"testing"

	"carillon/data/schema"
	"carillon/job"
)

func TestOnlyTrainingExamplesAreSwappedAndNoneIsGivenAway(t *testing.T) {
	for once, want := range map[bool]Swapped{
		false: {Copies: 3, Originals: 4, Without: 1, Validation: 1},
		true:  {Copies: 1, Originals: 4, Without: 1, Validation: 1, Duplicates: 2},
	} {
		c := corpusOf(
			completion("who is he", "he is"), text("he runs"), text("she runs"), text("it runs"), text("he sings"),
			asValidation(text("She sings")), asValidation(text("he reads")),
		)
		err := c.report.Swapped.add(t.Context(), &c.examples, job.Data{Swap: "he, she\n", DatasetExactDeduplication: once})
		if err != nil || c.report.Swapped != want || c.Len() != 7+want.Copies || whole(c.examples)[7].Completion != "she is" {
			t.Errorf("%+v, %d examples, %v; want %+v", c.report.Swapped, c.Len(), err, want)
		}
	}
}

func TestSwapWithoutEffectIsRefused(t *testing.T) {
	for want, x := range map[string]schema.Example{
		"no training example has": text("it"), "token_cls": {Type: schema.TypeTokenCls, Text: "he"},
	} {
		err := new(Swapped).add(t.Context(), new(setOf(x)), job.Data{Swap: "he, she\n"})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v; want %s", err, want)
		}
	}
}
