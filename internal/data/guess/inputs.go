package guess

import (
	"slices"

	"carillon/internal/data/schema"
	"carillon/job"
	"carillon/job/tasks"
)

// findInputs returns the columns that the model reads.
func (t *table) findInputs(typ, output string) ([]string, error) {
	free := t.free(schema.OutputColumns(output, t.records)...)
	texts := free.texts().prefer(func(c *Column) bool { return 2*c.present > len(t.records) }) // a record without it would be bad
	if typ == schema.TypeTokenCls {
		texts = free.where(func(c *Column) bool { return c.Kind == Words || c.tagged }).prefer(said(text))
	}
	if output == "" || hintsOf(output)&digest != 0 { // a title is a summary itself
		texts = texts.prefer(func(c *Column) bool { return !c.says(heading) })
	}
	if isPair := t.Task.Example() == tasks.Candidates && typ == schema.TypeRegression && len(texts) == 2; !isPair {
		texts = likeliest(texts)
	}
	if typ == schema.TypeInstruction { // it becomes the system message
		texts = texts.prefer(func(c *Column) bool { return c.Name != "system" })
	}
	if output != "" && typ != schema.TypeTokenCls {
		texts = withChoices(texts, free)
	}
	most := 3
	if output == "" || typ == schema.TypeTokenCls {
		most = 1
	}
	switch {
	case len(texts) == 0:
		return nil, t.undecided("no column has texts", inputs(free.where(func(c *Column) bool { return c.Kind != Empty }), output)...)
	case len(texts) > most && !(output != "" && texts[0].says(text|question)):
		return nil, t.undecided("several columns could be the input",
			append(inputs(texts, output), job.Dataset{Input: texts.names(), Output: output})...)
	}
	return schema.InUsualOrder(texts.names()), nil
}

// likeliest returns the texts that are called an input or a title; without such names, the long ones. A text that is
// named after another, as sentence_parse is, is made from it.
func likeliest(texts columns) columns {
	if slices.ContainsFunc(texts, said(text|question)) {
		texts = texts.where(func(c *Column) bool { return c.says(text|question|heading) || c.isNumbered(texts) })
	} else if !slices.ContainsFunc(texts, func(c *Column) bool { return c.isNumbered(texts) }) {
		texts = texts.prefer(func(c *Column) bool { return c.Kind == LongText || c.says(heading) })
	}
	return texts.where(func(c *Column) bool { return !slices.ContainsFunc(texts, c.isNamedAfter) })
}

// withChoices adds the answers that a question offers: without them it cannot be answered.
func withChoices(texts, free columns) columns {
	return free.where(func(c *Column) bool {
		return slices.Contains(texts, c) || c.says(choices) && (c.isText() || c.Kind == List || c.Kind == Words || c.Kind == Class)
	})
}

func inputs(candidates columns, output string) (readings []job.Dataset) {
	for _, c := range candidates {
		readings = append(readings, job.Dataset{Input: []string{c.Name}, Output: output})
	}
	return readings
}
