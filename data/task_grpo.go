package data

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"

	"carillon/data/chat"
	"carillon/data/schema"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/objectives/grader"
	"carillon/shard"
)

// A GRPO example consists of a prompt, tokenized as for generation, and the columns that the graders read.
func init() {
	addEncoder(tasks.GRPO, encoder{
		types:    []string{schema.TypePrompt},
		encode:   encodePrompt,
		warnings: graderWarnings,
		preview: func(_ *Tokenized, _ int, p *PreviewRow) {
			p.Headings = []string{"prompt; the graders read " + p.Group.Record}
		},
		describe: func(Report) description { return description{trained: "without the sampled answers"} },
	})
}

// graderWarnings grades the data's reference answers as if the model had written them. It warns if a grader does not
// give them the full score, or would give it to a wrong answer.
func graderWarnings(ctx context.Context, t *exampleTokenizer, examples exampleSet) ([]string, error) {
	graders := t.settings.Graders

	return scan(ctx, examples, "testing the graders", graders, func(all iter.Seq[schema.Example]) (warnings []string) {
		var graded []grader.Record
		for x := range all {
			graded = append(graded, grader.Record{From: strings.Clone(x.From), Columns: []byte(x.GraderColumns)})
		}

		for _, g := range graders {
			// SelfTest fails if the grader's regular expression or a reference answer is invalid. Both were validated when
			// they were read, so the error is ignored.
			found, _ := grader.SelfTest(g, graded)
			warnings = append(warnings, found...)
		}
		return warnings
	})
}

func encodePrompt(t *exampleTokenizer, x schema.Example, _ bool) (tokenizedExample, error) {
	tokens, err := t.promptTokens(x)
	if err != nil {
		return t.skipOrFail(x, err)
	}
	if len(tokens) == 0 {
		return t.skipOrFail(x, errors.New("the prompt has no token"))
	}
	return t.wholeOrDropped(shard.Group{Rows: []shard.Row{{Tokens: tokens}}, Record: x.GraderColumns}), nil
}

// promptTokens tokenizes an example's question, which is a text or a conversation, as for generation.
func (t *exampleTokenizer) promptTokens(x schema.Example) ([]int32, error) {
	prompt, conversation, _, _ := x.Question()
	if !isChat(x) {
		return t.encodeStart(prompt), nil
	}

	if err := t.chat.CheckFormattedOnce(conversation); err != nil {
		return nil, err
	}
	return t.chat.Prompt(conversation)
}

// AnswerDelimiters returns the stop tokens for generating answers to prompts or to conversations, and the reasoning tags, such as <think>.
func AnswerDelimiters(chats bool, format job.InputFormat, tok *tokenizer.Tokenizer) ([]int32, job.ReasoningTags, error) {
	if !chats {
		return tok.StopTokens(), job.ReasoningTags{}, nil
	}

	template, err := chat.OpenFormat(format, tok)
	if err != nil {
		return nil, job.ReasoningTags{}, err
	}
	return template.StopTokens(), template.ReasoningTags(), nil
}

// checkPatterns returns an error if a grader's regular expression looks for reasoning tags, such as <think>. It would never
// match, because the reasoning is removed before the pattern is applied.
func checkPatterns(graders []job.Grader, tags job.ReasoningTags) error {
	if tags.Open == "" {
		return nil
	}

	for _, g := range graders {
		if g.ReasoningTags() == tags {
			return fmt.Errorf("grader %s: pattern %q; a pattern sees only the answer after %s: remove the tags, "+
				"or use type program, which gets the reasoning too", g.Label(), g.Pattern, tags.Close)
		}
	}
	return nil
}
