package data

import (
	"slices"
	"strings"

	"carillon/data/chat"
	"carillon/data/schema"
	"carillon/shard"
)

// countAnswer updates the report's longest answer and its count of empty answers.
func countAnswer(r *Report, x schema.Example, tokenized tokenizedExample) {
	for _, row := range tokenized.rows {
		r.LongestAnswer = max(r.LongestAnswer, longestAnswer(row.Labels))
	}

	if !x.Validation && hasEmptyAnswer(x) {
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
