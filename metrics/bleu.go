package metrics

import (
	"cmp"
	"math"
	"regexp"
	"slices"
	"strings"
)

// corpusBLEU returns the BLEU of all answers together, 0 to 100 (Papineni et al., 2002,
// https://aclanthology.org/P02-1040), as sacreBLEU computes it by default: with the tokenizer of
// mteval-v13a, and exponential smoothing.
func corpusBLEU(answers []string, references [][]string) float64 {
	tokenize := bleuTokenizer(references)

	const maxOrder = 4
	var matches, totals [maxOrder]int // n-gram counts of the answers: unigrams at index 0, bigrams at 1, and so on
	length := 0
	referenceLength := 0

	for i, answer := range answers {
		a := tokenize(answer)
		refs := make([][]string, len(references[i]))
		for k, reference := range references[i] {
			refs[k] = tokenize(reference)
		}

		length += len(a)
		referenceLength += closestLength(len(a), refs)
		for n := range maxOrder {
			matches[n] += clippedCount(a, refs, n+1)
			totals[n] += max(0, len(a)-n)
		}
	}

	if matches[0] == 0 || slices.Contains(totals[:], 0) {
		return 0
	}

	logPrecisions := 0.0
	smoothing := 1.0
	for n := range maxOrder {
		if matches[n] == 0 {
			smoothing *= 2
			logPrecisions += math.Log(1 / (smoothing * float64(totals[n])))
		} else {
			logPrecisions += math.Log(float64(matches[n]) / float64(totals[n]))
		}
	}

	logBrevityPenalty := min(0, 1-float64(referenceLength)/float64(length))
	return 100 * math.Exp(logBrevityPenalty+logPrecisions/maxOrder)
}

// bleuTokenizer chooses the tokenizer, which is normally that of mteval-v13a. If most references use a script without
// spaces, each character of such a script becomes a token, much as in sacreBLEU's tokenizer for Chinese.
func bleuTokenizer(references [][]string) func(string) []string {
	unspaced := 0
	for _, texts := range references {
		if strings.ContainsFunc(texts[0], isUnspaced) {
			unspaced++
		}
	}

	if 2*unspaced <= len(references) {
		return tokens13a
	}
	return func(text string) []string { return tokens13a(addSpaces(text)) }
}

// closestLength returns the length of the reference whose length is closest to n. A tie goes to the shorter reference.
func closestLength(n int, references [][]string) int {
	distance := func(r []string) int { return max(len(r)-n, n-len(r)) }
	closest := slices.MinFunc(references, func(a, b []string) int {
		return cmp.Or(distance(a)-distance(b), len(a)-len(b))
	})
	return len(closest)
}

// clippedCount counts the n-grams of an answer that occur in a reference. The count of each n-gram is clipped to its
// highest count in any single reference.
func clippedCount(answer []string, references [][]string, n int) (sum int) {
	limits := map[string]int{}
	for _, r := range references {
		counts, _ := ngrams(r, n)
		for words, count := range counts {
			limits[words] = max(limits[words], count)
		}
	}

	counts, _ := ngrams(answer, n)
	for words, count := range counts {
		sum += min(count, limits[words])
	}
	return sum
}

var (
	entities  = strings.NewReplacer("&quot;", `"`, "&amp;", "&", "&lt;", "<", "&gt;", ">")
	splits13a = []struct {
		pattern     *regexp.Regexp
		replacement string
	}{
		{regexp.MustCompile("([{-~[-` -&(-+:-@/])"), " $1 "}, // ASCII punctuation except . , - and '
		{regexp.MustCompile(`([^0-9])([.,])`), "$1 $2 "},     // a period or comma after a non-digit
		{regexp.MustCompile(`([.,])([^0-9])`), " $1 $2"},     // a period or comma before a non-digit
		{regexp.MustCompile(`([0-9])(-)`), "$1 $2 "},         // a hyphen after a digit
	}
)

// tokens13a splits a text as NIST's script mteval-v13a does.
func tokens13a(text string) []string {
	text = strings.ReplaceAll(text, "-\n", "")
	text = strings.ReplaceAll(text, "\n", " ")
	text = " " + entities.Replace(text) + " "

	for _, s := range splits13a {
		text = s.pattern.ReplaceAllString(text, s.replacement)
	}
	return strings.Fields(text)
}
