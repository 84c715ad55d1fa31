package metrics

import (
	"slices"
	"strings"
)

// OfTexts scores generated answers against one or more reference texts each. BLEU is computed over the whole corpus.
// The other metrics score each answer from 0 to 1 against its best reference, and average over the answers.
//
// ExactMatch and TokenF1 ignore case, punctuation and articles (SQuAD: Rajpurkar et al., 2016,
// https://arxiv.org/abs/1606.05250). ROUGE is the F1 of common words, of pairs of words, and of the longest common
// subsequence (Lin, 2004, https://aclanthology.org/W04-1013).
//
// Unlike the original implementations, these support non-Latin scripts, and keep the sign of a number. ExactMatch and
// TokenF1 also keep the punctuation inside a number, so that 1/2 is not 12.
func OfTexts(answers []string, references [][]string) Values {
	sums := Values{}
	v := Values{BLEU: corpusBLEU(answers, references)}

	for i, answer := range answers {
		best := Values{}
		for _, reference := range references[i] {
			for name, x := range OfPair(answer, reference) {
				best[name] = max(best[name], x)
			}
		}

		for name, x := range best {
			sums[name] += x
		}
	}

	for name, sum := range sums {
		v[name] = sum / float64(len(answers))
	}
	return v
}

// OfPair compares one answer with one reference. It returns all metrics of OfTexts except BLEU.
func OfPair(answer, reference string) Values {
	squadAnswer, squadReference := squadWords(answer, reference)
	v := Values{ExactMatch: 0, TokenF1: f1(common(squadAnswer, squadReference, 1))}
	if slices.Equal(squadAnswer, squadReference) {
		v[ExactMatch] = 1
	}

	rougeAnswer := rougeWords(answer)
	rougeReference := rougeWords(reference)
	v[Rouge1] = f1(common(rougeAnswer, rougeReference, 1))
	v[Rouge2] = f1(common(rougeAnswer, rougeReference, 2))
	v[RougeL] = f1(longestCommon(rougeAnswer, rougeReference), len(rougeAnswer), len(rougeReference))
	return v
}

// f1 returns the F1 of two lists, given the size of their overlap and their lengths. It is 0 if they do not overlap.
func f1(overlap, lenA, lenB int) float64 { return fraction(2*overlap, max(1, lenA+lenB)) }

// ngrams returns how often each n-gram occurs in words, and the total number of n-grams.
func ngrams(words []string, n int) (counts map[string]int, all int) {
	counts = map[string]int{}
	for i := 0; i+n <= len(words); i++ {
		counts[strings.Join(words[i:i+n], " ")]++
		all++
	}
	return counts, all
}

// common returns the number of n-grams that two texts share, and the total number of n-grams in each text.
func common(a, b []string, n int) (overlap, totalA, totalB int) {
	inA, totalA := ngrams(a, n)
	inB, totalB := ngrams(b, n)
	for words, count := range inA {
		overlap += min(count, inB[words])
	}
	return overlap, totalA, totalB
}

// longestCommon returns the length of the longest common subsequence.
func longestCommon(a, b []string) int {
	row := make([]int, len(b)+1)
	for _, x := range a {
		diagonal := 0 // the value in the previous row and the previous column
		for k, y := range b {
			above := row[k+1]
			if x == y {
				row[k+1] = diagonal + 1
			} else {
				row[k+1] = max(above, row[k])
			}
			diagonal = above
		}
	}
	return row[len(b)]
}
