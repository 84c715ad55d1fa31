package guess

import (
	"slices"

	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
)

// findInputs returns the columns that the model reads.
func (t *table) findInputs(typ, output string) ([]string, error) {
	free := t.free(schema.OutputColumns(output, t.records)...)

	// Avoid fields that most records lack, because those records would be rejected.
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

	return schema.InUsualOrder(texts.names()), nil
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
