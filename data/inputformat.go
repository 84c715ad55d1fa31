package data

import (
	"context"
	"iter"
	"slices"
	"strings"

	"carillon/data/schema"
	"carillon/job"
)

// inputFormat describes how a record is turned into the model's input, so that inference can do the same. It uses the
// column names of the first dataset. It sets only what follows from the data; settings such as source_prefix are added
// later, when the recipe is resolved.
func (c *Corpus) inputFormat(ctx context.Context) (job.InputFormat, error) {
	var d job.Dataset
	if len(c.report.Sources) > 0 {
		d = c.report.Sources[0].Dataset
		d.Path = ""
		d.RemoveColumns = nil
		d.MaxExpandedGB = 0
	}
	f := job.InputFormat{
		Dataset:  &d,
		Template: c.examples.template(d),
	}

	// At inference, a model that was trained on token ids reads ordinary texts.
	if d.Type == schema.TypePretokenized {
		return job.InputFormat{}, nil
	}

	if columns := d.InputColumns(); columns != nil {
		f.Text = columns[0]
	}
	if len(d.Input) == 2 && schema.HasInstructions(d) {
		f.InputField = d.Input[1]
	} else if len(d.Input) == 2 {
		f.Text2 = d.Input[1]
	}

	system, err := c.SystemMessages(ctx)
	f.System = system.ForInference()
	return f, err
}

// template returns the prompt style that all examples share, such as job.ChatPrompt, or "" if they share none. Plain texts
// among conversations are ignored, because they have no prompts. d is the first dataset.
func (s exampleSet) template(d job.Dataset) string {
	instructs := schema.ComparesAnswers(d.Type) && schema.HasInstructions(d)
	fitsAlpaca := func(e entry) bool { return e.Type == schema.TypeAlpaca || (instructs && !e.IsChat) }
	fitsChats := func(e entry) bool { return e.IsChat || e.Type == schema.TypeText }

	switch {
	case s.all(fitsAlpaca):
		return job.AlpacaPrompt
	case !s.hasChats() || !s.all(fitsChats):
		return ""
	case d.Type == schema.TypeInstruction, instructs:
		return job.InstructionPrompt
	}
	return job.ChatPrompt
}

// LacksTaskPrefix reports whether a model lists task prefixes, but the format has no source_prefix, and no prompt begins with one.
func LacksTaskPrefix(prefixes []string, f job.InputFormat, examples iter.Seq[schema.Example]) bool {
	if len(prefixes) == 0 || f.SourcePrefix != "" {
		return false
	}

	for x := range examples {
		if slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(x.Prompt, strings.TrimSpace(prefix)) }) {
			return false
		}
	}
	return true
}

// LacksTaskPrefix applies the function of that name to the corpus.
func (c *Corpus) LacksTaskPrefix(ctx context.Context, prefixes []string, f job.InputFormat) (bool, error) {
	args := []any{prefixes, f.SourcePrefix}

	return scan(ctx, c.examples, "looking for task prefixes", args, func(examples iter.Seq[schema.Example]) bool {
		return LacksTaskPrefix(prefixes, f, examples)
	})
}
