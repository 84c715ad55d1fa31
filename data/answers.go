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
	return []string{plural(r.EmptyCompletions, "completion") + " without text: the model learns to give empty answers"}
}

// repeatedAnswers returns the fraction of the training answers' 4-grams of tokens that also occur in another answer. An answer is a
// run of tokens with a loss. Its first 4-grams are padded, so that an answer of one word counts, too.
func repeatedAnswers(rows []shard.Example) float64 {
	type occurrences struct {
		count                   int
		firstAnswer, lastAnswer int
	}

	padding := [4]int32{shard.Ignore, shard.Ignore, shard.Ignore, shard.Ignore}
	found := map[[4]int32]occurrences{}
	answer := 0

	// A duplicate of an example makes memorizing only easier, so it does not count as another answer.
	seen := map[string]bool{}

	for _, row := range rows {
		key := fmt.Sprint(row.Tokens)
		if seen[key] || row.Validation {
			continue
		}
		seen[key] = true

		gram := padding
		for _, label := range row.Labels {
			if label == shard.Ignore {
				gram = padding
				continue
			}
			if gram == padding {
				answer++
			}

			gram = [4]int32{gram[1], gram[2], gram[3], label}
			before := found[gram]
			found[gram] = occurrences{count: before.count + 1, firstAnswer: cmp.Or(before.firstAnswer, answer), lastAnswer: answer}
		}
	}

	var repeated, all int
	for _, o := range found {
		all += o.count
		if o.firstAnswer != o.lastAnswer {
			repeated += o.count
		}
	}
	return float64(repeated) / float64(max(1, all))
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
