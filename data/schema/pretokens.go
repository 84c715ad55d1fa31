package schema

import (
	"cmp"
	"regexp"
	"slices"

	"carillon/metrics"
)

// Each dataset divides its texts into words by its own rules, which a plain text does not show. A token classifier therefore labels
// pre-tokens, which are the same for a list of words and for its text: ["$4,310", "."] and "$4,310." both give $ 4 , 310 and a period.

// isolated is the class of characters that are each a pre-token: punctuation, and the scripts without spaces between words.
const isolated = `[:punct:]\p{P}\p{Han}\p{Hiragana}\p{Katakana}ー\p{Thai}\p{Lao}\p{Khmer}\p{Myanmar}`

// PreTokenPattern matches an isolated character with its combining marks, or a run of other characters without white space. For
// alphabets and Chinese, that is the rule of BERT's pre-tokenizer. Python's module regex understands the pattern too.
const PreTokenPattern = `[` + isolated + `]\p{M}*|[^` + isolated + `\s\v\x85\p{Z}]+`

var preToken = regexp.MustCompile(PreTokenPattern)

// WordsOrSplit returns in.Words if they are set, and otherwise the pre-tokens of in.Text.
func (in Input) WordsOrSplit() []string {
	if in.Words != nil {
		return in.Words
	}
	return preToken.FindAllString(in.Text, -1)
}

// PreTokenize returns the pre-tokens of each word. A blank word is its own pre-token, so that it keeps its label.
func PreTokenize(words []string) [][]string {
	byWord := make([][]string, len(words))
	for i, word := range words {
		if byWord[i] = preToken.FindAllString(word, -1); byWord[i] == nil {
			byWord[i] = []string{word}
		}
	}
	return byWord
}

// PreTokens returns the pre-tokens of an input.
func (in Input) PreTokens() []string { return slices.Concat(PreTokenize(in.WordsOrSplit())...) }

// ContinuedTags maps each of a model's labels to the tag of a word's later pre-tokens: I-PER for B-PER, or the label itself if the
// model lacks that.
func ContinuedTags(labels []string) map[string]string {
	continued := metrics.InsideTags(labels)
	for tag, inside := range continued {
		if _, isLabel := continued[inside]; !isLabel {
			continued[tag] = tag
		}
	}
	return continued
}

// PreTokenTags returns a tag for each pre-token of an example for token_cls. continued is the model's ContinuedTags.
func (x Example) PreTokenTags(continued map[string]string) (tags []string) {
	for i, preTokens := range PreTokenize(x.Words) {
		tags = append(tags, x.Labels[i])
		for range preTokens[1:] {
			tags = append(tags, cmp.Or(continued[x.Labels[i]], x.Labels[i]))
		}
	}
	return tags
}
