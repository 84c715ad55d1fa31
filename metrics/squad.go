package metrics

import (
	"regexp"
	"slices"
	"strings"
)

// OfQuestions returns the mean ExactMatch and TokenF1 of answers, each against the best of its references, exactly as SQuAD 2.0's
// evaluation script computes them (Rajpurkar et al., 2018, https://arxiv.org/abs/1806.03822). An unanswerable question has an empty
// reference.
//
// That script needs spaces between words. If most references are in a script without them, each character counts as a word, as in MLQA.
func OfQuestions(answers []string, references [][]string) Values {
	unspaced := 0
	for _, ofQuestion := range references {
		if strings.ContainsFunc(ofQuestion[0], isUnspaced) {
			unspaced++
		} else if ofQuestion[0] != "" {
			unspaced--
		}
	}

	wordsOf := normalizedAnswer
	if unspaced > 0 {
		wordsOf = func(text string) []string {
			return normalizedAnswer(addSpaces(anyPunctuation.ReplaceAllString(text, "")))
		}
	}

	var matches, f1s float64
	for i, answer := range answers {
		words := wordsOf(answer)
		isAnswerable := false
		isMatch := false
		best := 0.0

		for _, reference := range references[i] {
			if expected := wordsOf(reference); len(expected) > 0 {
				isAnswerable = true
				isMatch = isMatch || slices.Equal(words, expected)
				best = max(best, f1(common(words, expected, 1)))
			}
		}

		if isMatch || (!isAnswerable && len(words) == 0) {
			matches++
			best = 1
		}
		f1s += best
	}

	n := float64(len(answers))
	return Values{ExactMatch: matches / n, TokenF1: f1s / n}
}

var (
	asciiPunctuation = regexp.MustCompile(`[[:punct:]]`)
	anyPunctuation   = regexp.MustCompile(`\pP`)
	alphanumeric     = regexp.MustCompile(`[\pL\pN]+`)
)

// normalizedAnswer returns the words of a text in lower case, without ASCII punctuation and articles.
func normalizedAnswer(text string) []string {
	text = asciiPunctuation.ReplaceAllString(strings.ToLower(text), "")

	return strings.Fields(alphanumeric.ReplaceAllStringFunc(text, func(word string) string {
		if isArticle(word) {
			return " "
		}
		return word
	}))
}
