package data

import (
	"cmp"
	"context"
	"slices"

	"carillon/data/schema"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
)

// Measure adds the number and the lengths of the examples to the facts, which must have those of Resolve. It returns the
// recipe's spec for them, with its learning rate, batch, steps and lengths. It also fixes a chat template whose answers
// would not end (chat.Template.WithEnd).
func (c *Corpus) Measure(ctx context.Context, r recipe.Recipe, facts *recipe.Facts, tok *tokenizer.Tokenizer, env Env) (job.Spec, error) {
	spec, _, err := recipe.Resolve(r, *facts)
	if err != nil {
		return spec, err
	}

	template, err := c.endTurns(spec.Tokenization, tok)
	if err != nil {
		return spec, err
	}
	facts.Files.ChatTemplate = cmp.Or(template, facts.Files.ChatTemplate)
	facts.Base.MinLength = minSequenceLen(tok)

	// Without the lengths, the spec has their limits.
	if spec, _, err = recipe.Resolve(r, *facts); err != nil {
		return spec, err
	}

	facts.Tokens = c.count(spec.Data, spec.SamplePacking)
	if recipe.NeedsLengths(r, spec) {
		if err := c.measureRows(ctx, rowSettingsOf(spec), tok, env, &facts.Tokens); err != nil {
			return spec, err
		}
	}

	if spec.TaskType == tasks.GRPO {
		if facts.Tokens.StopTokens, err = StopTokens(c.examples, spec.ChatTemplate, spec.ChatTemplateKwargs, tok); err != nil {
			return spec, err
		}
	}

	spec, _, err = recipe.Resolve(r, *facts)
	return spec, err
}

// count returns the facts that need no tokenizer.
func (c *Corpus) count(keys job.Data, packed bool) recipe.Tokens {
	facts := recipe.Tokens{
		Examples: c.taskExamples(keys),
		Pairs:    slices.ContainsFunc(c.examples, func(x schema.Example) bool { return x.Text2 != "" }),
	}

	isPlainText := func(x schema.Example) bool { return x.Type == schema.TypeText }
	facts.ReplaysText = slices.ContainsFunc(c.replayed, isPlainText)
	if !packed && !slices.ContainsFunc(c.examples, isPlainText) {
		facts.Validation = countValidation(c.examples)
	}
	return facts
}

// measureRows fills in the length of each example and of the longest target, after the limits have dropped or
// truncated what is too long.
func (c *Corpus) measureRows(ctx context.Context, settings rowSettings, tok *tokenizer.Tokenizer, env Env, facts *recipe.Tokens) error {
	rows, report, err := c.tokenizeRows(ctx, settings, tok, 0, env) // a sequence_len beyond the model's context is refused later
	if err != nil {
		return err
	}

	for _, x := range rows {
		facts.Lengths = append(facts.Lengths, len(x.Tokens))
		if settings.TaskType.HasGroups() {
			var group []int
			for _, row := range x.Rows(settings.TaskType) {
				group = append(group, len(row.Tokens))
			}
			facts.Groups = append(facts.Groups, group)
		}
	}

	// Even the shortest texts need a valid sequence_len.
	longest := slices.Index(facts.Lengths, slices.Max(facts.Lengths))
	facts.Lengths[longest] = max(facts.Lengths[longest], minSequenceLen(tok))

	facts.Target = report.LongestTarget
	facts.Replayed, err = c.measureReplayed(ctx, settings, tok, env)
	return err
}
