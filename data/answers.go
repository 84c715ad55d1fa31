package data

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"

	"carillon/data/chat"
	"carillon/data/schema"
	"carillon/job"
	"carillon/shard"
)

// countAnswer updates the report's longest answer and its count of empty answers.
func countAnswer(r *Report, x schema.Example, tokenized tokenizedExample) {
	for _, row := range tokenized.rows {
		r.LongestAnswer = max(r.LongestAnswer, longestAnswer(row.Labels))
	}

	if !x.Validation && hasEmptyAnswer(x) && !x.IsUnanswerable() {
		r.EmptyCompletions++
		r.FirstEmpty = cmp.Or(r.FirstEmpty, x.From)
	}
}

// longestAnswer returns the largest number of consecutive labels that are not shard.Ignore.
func longestAnswer(labels []int32) (longest int) {
	n := 0
	for _, l := range labels {
		n++
		if l == shard.Ignore {
			n = 0
		}
		longest = max(longest, n)
	}
	return longest
}

func hasEmptyAnswer(x schema.Example) bool {
	if len(x.Messages) == 0 {
		return strings.TrimSpace(x.Completion) == ""
	}
	return slices.ContainsFunc(x.Messages, func(m chat.Message) bool { return m.HasLoss() && m.IsEmpty() })
}

// emptyAnswerWarnings warns of the empty answers that countAnswer has found.
func emptyAnswerWarnings(r Report) []string {
	if r.EmptyCompletions == 0 {
		return nil
	}

	return []string{
		fmt.Sprintf("%s without text, such as %s: the model learns to give empty answers",
			plural(r.EmptyCompletions, "completion"), r.FirstEmpty),
	}
}

// InAnswers returns those of some texts that occur in the answer of an example, outside its reasoning.
func (c *Corpus) InAnswers(ctx context.Context, texts []string) ([]string, error) {
	if len(texts) == 0 {
		return nil, nil
	}

	return scan(ctx, c.examples, "searching the answers", texts, func(examples iter.Seq[schema.Example]) []string {
		absent := slices.Clone(texts)
		for x := range examples {
			_, _, answer, _ := x.Question()
			answer = job.WithoutReasoning(answer)

			absent = slices.DeleteFunc(absent, func(text string) bool { return strings.Contains(answer, text) })
			if len(absent) == 0 {
				break
			}
		}
		return slices.DeleteFunc(slices.Clone(texts), func(text string) bool { return slices.Contains(absent, text) })
	})
}
