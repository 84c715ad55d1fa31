package data

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"carillon/data/chat"
	"carillon/internal/data/schema"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
)

// Measure adds the number and the lengths of the examples to facts, which Resolve must have filled in first. It returns
// the resulting spec, including learning rate, batch size, steps and lengths. It also repairs a chat template whose
// answers have no end token (see chat.Template.WithEnd).
func (c *Corpus) Measure(ctx context.Context, r recipe.Recipe, facts *recipe.Facts, tok *tokenizer.Tokenizer, env Env) (job.Spec, error) {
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

	// The lengths are not measured yet, so this spec holds their upper limits.
	if spec, _, err = recipe.Resolve(r, *facts); err != nil {
		return spec, err
	}

	facts.Tokens = c.count(spec.Data, spec.SamplePacking)
	if err := c.measureLengths(ctx, r, spec, facts, tok, env); err != nil {
		return spec, err
	}

	if spec.TaskType == tasks.GRPO {
		facts.Tokens.StopTokens, facts.Tokens.ReasoningTags, err = AnswerDelimiters(c.examples, spec.Input, tok)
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
func (c *Corpus) count(keys job.Data, packed bool) recipe.Tokens {
	facts := recipe.Tokens{Examples: c.taskExamples(keys)}

	isPlainText := func(x schema.Example) bool { return x.Type == schema.TypeText }
	facts.ReplaysText = slices.ContainsFunc(c.replayed, isPlainText)
	facts.OnlyText = !slices.ContainsFunc(c.examples, func(x schema.Example) bool { return !isPlainText(x) })
	if !packed && !slices.ContainsFunc(c.examples, isPlainText) {
		facts.Validation = countValidation(c.examples)
	}
	return facts
}

// measureLengths tokenizes the data, and stores in facts.Tokens the lengths from which defaults such as sequence_len are
// derived. The length limits in spec are provisional. The model's context length is checked later, by Tokenize.
func (c *Corpus) measureLengths(
	ctx context.Context, r recipe.Recipe, spec job.Spec, facts *recipe.Facts, tok *tokenizer.Tokenizer, env Env,
) (err error) {
	var rows []shardRow
	var report Report

	if recipe.LimitFollowsData(r, spec, *facts) {
		// This pass may raise sequence_len, so records that exceed the provisional value must not cause an error.
		lenient := rowSettingsOf(spec)
		if lenient.ExcessLengthStrategy == "error" {
			lenient.ExcessLengthStrategy = "drop"
		}
		rows, report, err = c.tokenizeRows(ctx, lenient, tok, 0, env)
		if err != nil && !errors.Is(err, errEmpty) {
			return err
		}

		facts.Tokens.Records = report.recordLengths
		if spec, _, err = recipe.Resolve(r, *facts); err != nil {
			return err
		}
	}

	if !recipe.NeedsLengths(r, spec) {
		return nil
	}

	// Reuse the rows of the first pass if they are complete. Otherwise tokenize with the final limit.
	settings := rowSettingsOf(spec)
	if rows == nil || report.Dropped+report.Truncated > 0 {
		if rows, report, err = c.tokenizeRows(ctx, settings, tok, 0, env); err != nil {
			return err
		}
	}

	measureRows(rows, settings.TaskType, minSequenceLen(tok), &facts.Tokens)
	facts.Tokens.Target = report.LongestTarget
	facts.Tokens.Replayed, err = c.measureReplayed(ctx, settings, tok, env)
	return err
}

// measureRows appends the token count of each row to facts.Lengths, and the counts within each group to facts.Groups.
func measureRows(rows []shardRow, task tasks.Task, minLength int, facts *recipe.Tokens) {
	for _, x := range rows {
		facts.Lengths = append(facts.Lengths, len(x.Tokens))
		if task.HasGroups() {
			var group []int
			for _, row := range x.Rows(task) {
				group = append(group, len(row.Tokens))
			}
			facts.Groups = append(facts.Groups, group)
		}
	}

	// sequence_len is derived from these lengths. Raise the longest to minLength, so that it is valid even for tiny texts.
	longest := slices.Index(facts.Lengths, slices.Max(facts.Lengths))
	facts.Lengths[longest] = max(facts.Lengths[longest], minLength)
}

// endTurns repairs a chat template that does not end its answers with a usable special token. It returns the text of
// the repaired template, or "" if no repair is made. It adds warnings to the report about the missing token, and about
// chat_template_kwargs that the template ignores. untrainedEnd means that the template has an end-of-turn token which
// the model has never learned, and which the method cannot train.
func (c *Corpus) endTurns(spec job.Tokenization, tok *tokenizer.Tokenizer, untrainedEnd bool) (string, error) {
	if !slices.ContainsFunc(c.examples, isChat) {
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
		c.report.ModelWarnings = []string{warning}
	}
	if err := template.CheckReads(spec.ChatTemplateKwargs); err != nil && !slices.Contains(c.report.ModelWarnings, err.Error()) {
		c.report.ModelWarnings = append(c.report.ModelWarnings, err.Error())
	}
	return text, nil
}
