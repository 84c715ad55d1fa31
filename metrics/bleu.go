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

	const longest = 4
	var same, all [longest]int // the matching n-grams and all n-grams of the answers, by n-1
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
		for n := range longest {
			same[n] += clippedCount(a, refs, n+1)
			all[n] += max(0, len(a)-n)
		}
	}

	logs := 0.0
	smooth := 1.0
	for n := range longest {
		switch {
		case same[0] == 0 || all[n] == 0:
			return 0
		case same[n] == 0:
			smooth *= 2
			logs += math.Log(1 / (smooth * float64(all[n])))
		default:
			logs += math.Log(float64(same[n]) / float64(all[n]))
		}
	}

	brevity := min(0, 1-float64(referenceLength)/float64(length))
	return 100 * math.Exp(brevity+logs/longest)
}

// bleuTokenizer returns tokens13a. If most references are in a script without spaces, it also separates the
// characters of such scripts, much as sacreBLEU does if the target language is Chinese.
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

// clippedCount counts an answer's n-grams, each at most as often as one reference has it.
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
		at *regexp.Regexp
		by string
	}{
		{regexp.MustCompile("([{-~[-` -&(-+:-@/])"), " $1 "},
		{regexp.MustCompile(`([^0-9])([.,])`), "$1 $2 "},
		{regexp.MustCompile(`([.,])([^0-9])`), " $1 $2"},
		{regexp.MustCompile(`([0-9])(-)`), "$1 $2 "},
	}
)

// tokens13a splits a text as NIST's script mteval-v13a does.
func tokens13a(text string) []string {
	text = strings.ReplaceAll(text, "-\n", "")
	text = strings.ReplaceAll(text, "\n", " ")
	text = " " + entities.Replace(text) + " "

	for _, s := range splits13a {
		text = s.at.ReplaceAllString(text, s.by)
	}
	return strings.Fields(text)
}
