package data

import (
	"cmp"
	"context"
	"slices"

	"carillon/data/cache"
	"carillon/data/chat"
	"carillon/data/schema"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/shard"
)

// Measure adds the number and the lengths of the examples to facts, the properties from which the recipe's defaults are
// derived. It returns the resulting spec, including learning rate, batch size, steps and lengths. Call Resolve first.
//
// If the chat template puts no end token after an answer, the model could not learn to stop. Measure then stores a
// repaired template in facts.
func (c *Corpus) Measure(ctx context.Context, r recipe.Recipe, facts *recipe.Facts, tok *tokenizer.Tokenizer) (job.Spec, error) {
	spec, _, err := recipe.Resolve(r, *facts)
	if err != nil {
		return spec, err
	}

	template, err := c.endTurns(spec.Tokenization, tok, facts.Base.UntrainedEnd)
	if err != nil {
		return spec, err
	}
	facts.Files.ChatTemplate = cmp.Or(template, facts.Files.ChatTemplate)
	facts.Base.MinLength = minSequenceLen(tok)

	// Measuring the examples takes a spec to tokenize with, but defaults such as sequence_len depend on the result.
	// So resolve a provisional spec first, in which these defaults are upper limits.
	if spec, _, err = recipe.Resolve(r, *facts); err != nil {
		return spec, err
	}

	facts.Tokens = c.count(spec.Data)
	if err := c.measureLengths(ctx, r, spec, facts, tok); err != nil {
		return spec, err
	}

	if spec.TaskType == tasks.GRPO {
		facts.Tokens.StopTokens, facts.Tokens.ReasoningTags, err = AnswerDelimiters(c.examples.hasChats(), spec.Input, tok)
		if err != nil {
			return spec, err
		}
		if err := checkPatterns(spec.Graders, facts.Tokens.ReasoningTags); err != nil {
			return spec, err
		}
	}

	spec, _, err = recipe.Resolve(r, *facts)
	return spec, err
}

// count returns a recipe.Tokens with the fields that are known before tokenizing, such as the number of examples.
func (c *Corpus) count(keys job.Data) recipe.Tokens {
	facts := recipe.Tokens{Examples: c.taskExamples(keys)}

	facts.ReplaysText = c.replayed.hasType(schema.TypeText)
	facts.OnlyText = c.examples.all(func(e entry) bool { return e.Type == schema.TypeText })
	return facts
}

// measureLengths tokenizes the data, and stores in facts.Tokens the lengths from which defaults such as sequence_len are
// derived. The length limits in spec are provisional. The model's context length is checked later, by Tokenize.
func (c *Corpus) measureLengths(
	ctx context.Context, r recipe.Recipe, spec job.Spec, facts *recipe.Facts, tok *tokenizer.Tokenizer,
) (err error) {
	// The default sequence_len may rise to fit the data, so that answers are not cut off.
	if recipe.LimitFollowsData(r, spec, *facts) {
		if facts.Tokens.Records, err = c.fullLengths(ctx, rowSettingsOf(spec).tokenSettings, tok); err != nil {
			return err
		}
		if spec, _, err = recipe.Resolve(r, *facts); err != nil {
			return err
		}
	}

	if !recipe.NeedsLengths(r, spec) {
		return nil
	}

	settings := rowSettingsOf(spec)
	rows, report, err := c.tokenizeRows(ctx, settings, tok, 0)
	if err != nil {
		return err
	}

	measureRows(rows.rowSummary, minSequenceLen(tok), &facts.Tokens)
	facts.Tokens.Mean = meanSizes(textsOf(rows.Sample, shard.Info{Task: spec.TaskType, Classes: len(spec.Labels)}, spec))
	facts.Tokens.Target = report.LongestTarget
	facts.Tokens.Replayed, err = c.measureReplayed(ctx, settings, tok)
	return err
}

// fullLengths returns a histogram of the examples' lengths without any limit.
func (c *Corpus) fullLengths(ctx context.Context, settings tokenSettings, tok *tokenizer.Tokenizer) (recipe.LengthCounts, error) {
	t, err := newExampleTokenizer(settings.withLimits(noLimits), tok, 0, c.examples)
	if err != nil {
		return nil, err
	}

	tokens := c.tokens.tokensOf(c.examples, t)
	return cache.Value(c.examples.cache(), cache.KeyOf("lengths", tokens.key()), func() (recipe.LengthCounts, error) {
		lengths := recipe.LengthCounts{}
		err := tokens.each(ctx, "measuring the lengths", func(_ int, x tokenizedExample) error {
			x.addLength(lengths)
			return nil
		})
		return lengths, err
	})
}

// measureRows sets facts.Lengths to the token count of each row.
func measureRows(rows rowSummary, minLength int, facts *recipe.Tokens) {
	facts.Lengths = make([]int, len(rows.Outlines))
	for i, row := range rows.Outlines {
		facts.Lengths[i] = int(row.Tokens)
	}

	// The default sequence_len is derived from these lengths, but must be at least minLength. If all texts are
	// shorter than that, pretend that the longest has minLength tokens.
	longestAt := slices.Index(facts.Lengths, slices.Max(facts.Lengths))
	facts.Lengths[longestAt] = max(facts.Lengths[longestAt], minLength)

	// The defaults depend only on the distribution of the lengths, and are derived from it many times.
	const maxLengths = 1 << 17
	if all := facts.Lengths; len(all) > maxLengths {
		slices.Sort(all)
		facts.Lengths = make([]int, maxLengths)
		for i := range facts.Lengths {
			facts.Lengths[i] = all[(i+1)*len(all)/maxLengths-1]
		}
	}
}

// endTurns repairs a chat template that does not end its answers with a usable special token, without which the model cannot
// learn to stop. It returns the text of the repaired template, or "" if no repair is made. A warning about the token replaces
// c.templateWarnings. A warning about chat_template_kwargs that the template ignores is appended to them.
//
// untrainedEnd means that the template has an end-of-turn token, but an unusable one: the base model was never trained on
// that token, and the fine-tuning method cannot train it.
func (c *Corpus) endTurns(spec job.Tokenization, tok *tokenizer.Tokenizer, untrainedEnd bool) (string, error) {
	if !c.examples.hasChats() {
		return "", nil
	}
	template, err := chat.Open(spec.ChatTemplate, tok)
	if err != nil {
		return "", err
	}

	configured := template.With(spec.ChatTemplateKwargs)
	text, warning := configured.WithEnd()
	if untrainedEnd && text == "" {
		text, warning = configured.WithoutUntrainedEnd()
	}

	if warning != "" {
		c.templateWarnings = []string{warning}
	}
	if err := template.CheckReads(spec.ChatTemplateKwargs); err != nil && !slices.Contains(c.templateWarnings, err.Error()) {
		c.templateWarnings = append(c.templateWarnings, err.Error())
	}
	return text, nil
}
