package data

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"carillon/data/chat"
	"carillon/data/schema"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
)

// Measure adds the number and the lengths of the examples to facts, the properties from which the recipe's defaults are
// derived. It returns the resulting spec, including learning rate, batch size, steps and lengths. Call Resolve first.
//
// If the chat template puts no end token after an answer, the model could not learn to stop. Measure then stores a
// repaired template in facts.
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

	// Measuring the examples takes a spec to tokenize with, but defaults such as sequence_len depend on the result.
	// So resolve a provisional spec first, in which these defaults are upper limits.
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
		// The default sequence_len may rise to fit the data, so that answers are not cut off. This first pass finds the
		// examples' full lengths. An example above the provisional limit may fit the final one, so it is no error yet.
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

	needsLengths := recipe.NeedsLengths(r, spec)
	needsAnswers := recipe.NeedsAnswers(spec, facts.Tokens)
	if !needsLengths && !needsAnswers {
		return nil
	}

	// If the pass above has run, and has neither dropped nor truncated an example, reuse its rows. Otherwise tokenize
	// with the final length limit.
	settings := rowSettingsOf(spec)
	if rows == nil || report.Dropped+report.Truncated > 0 {
		if rows, report, err = c.tokenizeRows(ctx, settings, tok, 0, env); err != nil {
			return err
		}
	}

	if needsAnswers {
		facts.Tokens.RepeatedAnswers = repeatedAnswers(rows)
	}
	if !needsLengths {
		return nil
	}

	measureRows(rows, settings.TaskType, minSequenceLen(tok), &facts.Tokens)
	facts.Tokens.Target = report.LongestTarget
	facts.Tokens.Replayed, err = c.measureReplayed(ctx, settings, tok, env)
	return err
}

// measureRows appends the token count of each row to facts.Lengths. If the task's examples are groups, such as a chosen
// and a rejected answer, it also appends the lengths of each group's rows to facts.Groups.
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

	// The default sequence_len is derived from these lengths, but must be at least minLength. If all texts are
	// shorter than that, pretend that the longest has minLength tokens.
	longestAt := slices.Index(facts.Lengths, slices.Max(facts.Lengths))
	facts.Lengths[longestAt] = max(facts.Lengths[longestAt], minLength)
}

// endTurns repairs a chat template that does not end its answers with a usable special token, without which the model cannot
// learn to stop. It returns the text of the repaired template, or "" if no repair is made. A warning about the token replaces
// the report's ModelWarnings. A warning about chat_template_kwargs that the template ignores is appended to them.
//
// untrainedEnd means that the template has an end-of-turn token, but an unusable one: the base model was never trained on
// that token, and the fine-tuning method cannot train it.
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
