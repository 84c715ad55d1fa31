package guess

import (
	"fmt"
	"slices"

	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
)

// findInputs returns the columns that the model reads.
func (t *table) findInputs(typ, output string) ([]string, error) {
	free := t.free(schema.OutputColumns(output, t.records)...)

	// summary2 is probably another reference beside the output summary1, but sentence1 is the input for sentence2.
	isSibling := func(c *Column) bool { return c.hinted(answer|digest) && c.isNumbered(columns{{Name: output}}) }
	if others := free.texts().where(func(c *Column) bool { return !isSibling(c) }); len(others) > 0 && len(others) < len(free.texts()) {
		return nil, t.undecided("some columns are named like the output, and could give it away", inputs(others, output)...)
	}

	// Avoid fields that most records lack.
	texts := free.texts().prefer(func(c *Column) bool { return 2*c.present > len(t.records) })
	if typ == schema.TypeTokenCls {
		texts = free.where(func(c *Column) bool { return c.Kind == Words || c.tagged }).prefer(withHint(text))
	}

	// Leave out titles for language modeling, which has no output, and for summarization, where a title would already
	// be a summary.
	if output == "" || hintsOf(output)&digest != 0 {
		texts = texts.prefer(func(c *Column) bool { return !c.hinted(heading) })
	}

	isScoredPair := t.Task.Example() == tasks.Candidates && typ == schema.TypeRegression && len(texts) == 2
	if !isScoredPair {
		texts = likeliest(texts)
	}

	// A column named "system" becomes the system message, so keep it out of the user's message.
	if typ == schema.TypeInstruction {
		texts = texts.prefer(func(c *Column) bool { return c.Name != "system" })
	}
	if output != "" && typ != schema.TypeTokenCls {
		texts = withChoices(texts, free)
	}

	if len(texts) == 0 {
		filled := free.where(func(c *Column) bool { return c.Kind != Empty })
		return nil, t.undecided("no column has texts", inputs(filled, output)...)
	}

	maxInputs := 3
	if output == "" || typ == schema.TypeTokenCls {
		maxInputs = 1
	}
	namesDecide := output != "" && texts[0].hinted(text|question)
	if len(texts) > maxInputs && !namesDecide {
		readings := append(inputs(texts, output), job.Dataset{Input: texts.names(), Output: output})
		return nil, t.undecided("several columns could be the input", readings...)
	}

	// An optional field may be a note that was written after the output, and that new records lack.
	required := texts.where(func(c *Column) bool { return float64(c.present) >= mostly*float64(len(t.records)) })
	if len(required) > 0 && len(required) < len(texts) {
		return nil, t.undecided("some records lack columns that could be a part of the input",
			job.Dataset{Input: required.names(), Output: output}, job.Dataset{Input: texts.names(), Output: output})
	}

	return schema.InUsualOrder(texts.names()), nil
}

// absentInputs warns of the columns of a template that some records lack.
func (t *table) absentInputs(d job.Dataset) (warnings []string) {
	names := d.Template.Columns()
	for _, name := range names {
		if c := t.column(name); len(names) > 1 && c != nil && c.present < len(t.records) {
			warnings = append(warnings, fmt.Sprintf("%d of %d records lack the input %q, which counts as empty there",
				len(t.records)-c.present, len(t.records), name))
		}
	}
	return warnings
}

// likeliest returns the text columns that are named like an input or a title. Without such names, it prefers long texts.
// It omits columns that seem derived from another one, as sentence_parse is from sentence.
func likeliest(texts columns) columns {
	if slices.ContainsFunc(texts, withHint(text|question)) {
		texts = texts.where(func(c *Column) bool { return c.hinted(text|question|heading) || c.isNumbered(texts) })
	} else if !slices.ContainsFunc(texts, func(c *Column) bool { return c.isNumbered(texts) }) {
		texts = texts.prefer(func(c *Column) bool { return c.Kind == LongText || c.hinted(heading) })
	}
	return texts.where(func(c *Column) bool { return !slices.ContainsFunc(texts, c.isNamedAfter) })
}

// withChoices adds the columns with the options of a multiple-choice question, which cannot be answered without them.
func withChoices(texts, free columns) columns {
	return free.where(func(c *Column) bool {
		canHoldChoices := c.isText() || c.Kind == List || c.Kind == Words || c.Kind == Class
		return slices.Contains(texts, c) || (c.hinted(choices) && canHoldChoices)
	})
}

// inputs returns alternative settings to offer to the user: one for each candidate, with that column as the input.
func inputs(candidates columns, output string) (readings []job.Dataset) {
	for _, c := range candidates {
		readings = append(readings, job.Dataset{Input: []string{c.Name}, Output: output})
	}
	return readings
}
