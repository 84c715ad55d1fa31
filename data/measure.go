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

// count returns the facts that need no tokenizer.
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

// measureLengths adds to facts the lengths that the recipe's defaults depend on. spec holds the limits that apply before
// measuring. The model's context length is not checked here, but in Tokenize.
func (c *Corpus) measureLengths(
	ctx context.Context, r recipe.Recipe, spec job.Spec, facts *recipe.Facts, tok *tokenizer.Tokenizer, env Env,
) (err error) {
	var rows []shardRow
	var report Report

	if recipe.LimitFollowsData(r, spec, *facts) {
		// The limit may still rise, so it is no error if some or all records exceed it.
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

	// The rows from above are reused unless the limit has dropped or truncated some.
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

// measureRows fills in the length of each example, after the limits have dropped or truncated what is too long.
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

	// Even the shortest texts need a valid sequence_len.
	longest := slices.Index(facts.Lengths, slices.Max(facts.Lengths))
	facts.Lengths[longest] = max(facts.Lengths[longest], minLength)
}

// endTurns repairs a chat template that does not end its answers with a usable special token. It returns the text of
// the repaired template, or "" if no repair is made. It warns about the missing token, and about chat_template_kwargs
// that the template ignores. For untrainedEnd, see recipe.Base.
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
