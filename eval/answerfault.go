package eval

import (
	"slices"
	"strings"
)

// answerFault says how a language model's generated answers have failed as a whole, or returns "". The loss hides these faults: a model
// can be far ahead of its base model on the new tokens, and still never choose one.
func (r *Result) answerFault(newTokens []string) string {
	// hasNewToken reports whether one begins in text, at the byte last or before it.
	hasNewToken := func(text string, last int) bool {
		return slices.ContainsFunc(newTokens, func(token string) bool {
			at := strings.Index(text, token)
			return at >= 0 && at <= last
		})
	}

	var answers, withText, withNewToken int
	var needText, needNewToken int

	for _, askers := range r.Answered() {
		p := askers[0].Prediction
		answer := p.Reasoning + p.Answer
		_, _, reference, _ := askers[0].Example.Question()
		reference = strings.TrimSuffix(strings.TrimSpace(reference), askers[0].ending)

		// An answer that was cut off may not have come to its new token.
		reached := len(reference)
		if p.AnswerTruncated {
			reached = len(answer)
		}

		answers++
		withText += count(strings.TrimSpace(answer) != "")
		withNewToken += count(hasNewToken(answer, len(answer)))
		needText += count(reference != "")
		needNewToken += count(hasNewToken(reference, reached))
	}

	// A few answers prove nothing about what only some references have.
	switch {
	case withText == 0 && 2*needText > answers:
		return "all its answers are empty"
	case withNewToken == 0 && 2*needNewToken > answers:
		return "its answers never have the new tokens"
	}
	return ""
}

func count(isTrue bool) int {
	if isTrue {
		return 1
	}
	return 0
}
