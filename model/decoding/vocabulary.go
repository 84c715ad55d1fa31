package decoding

import (
	"math"
	"slices"

	"carillon/internal/strictmath"
)

// Sorting a whole vocabulary would take longer than a GPU needs for a token. So the tokens are only counted in bins, by how far their
// scaled logits are below the largest, and just the first bins are sorted.
const (
	binsPerUnit = 4
	lastBin     = 40 * binsPerUnit // its tokens have less than 1e-17 of the best token's probability, and count as impossible
)

// vocabulary holds the next token's logits in bins.
type vocabulary struct {
	logits      []float32
	temperature float64
	largest     float64 // of the logits divided by the temperature

	bins    []uint8 // by token
	counts  [lastBin + 1]int
	weights [lastBin + 1]float64 // set by weigh
}

func newVocabulary(logits []float32, temperature float64) *vocabulary {
	v := &vocabulary{logits: logits, temperature: temperature, largest: math.Inf(-1), bins: make([]uint8, len(logits))}
	for _, x := range logits {
		if float64(x) > v.largest {
			v.largest = float64(x)
		}
	}
	v.largest /= temperature

	for token := range logits {
		v.bins[token] = lastBin
		if bin := -v.logWeight(token) * binsPerUnit; bin < lastBin {
			v.bins[token] = uint8(bin)
		}
		v.counts[v.bins[token]]++
	}
	return v
}

// logWeight returns the logarithm of a token's probability, relative to that of the best token.
func (v *vocabulary) logWeight(token int) float64 {
	return float64(v.logits[token])/v.temperature - v.largest
}

// weigh adds up the relative probabilities of each bin, and returns their total.
func (v *vocabulary) weigh() (total float64) {
	for token, bin := range v.bins {
		if bin < lastBin {
			v.weights[bin] += strictmath.Exp(v.logWeight(token))
		}
	}

	for _, weight := range v.weights {
		total += weight
	}
	return total
}

// best returns the tokens of as many bins as it takes to satisfy enough, with their relative probabilities. They are sorted by
// descending logit. There is always at least one.
func (v *vocabulary) best(enough func(count int, weight float64) bool) []candidate {
	count := 0
	weight := 0.0
	end := uint8(0)
	for count == 0 || (end < lastBin && !enough(count, weight)) {
		count += v.counts[end]
		weight += v.weights[end]
		end++
	}

	// Integers sort faster than pairs, so each key has the logit's rank in its upper 32 bits, and the token id in the lower.
	keys := make([]uint64, 0, count)
	for token, bin := range v.bins {
		if bin < end {
			keys = append(keys, uint64(rank(v.logits[token]))<<32|uint64(token))
		}
	}
	slices.Sort(keys)

	all := make([]candidate, len(keys))
	for i, key := range keys {
		token := int32(uint32(key))
		all[i] = candidate{token: token, prob: strictmath.Exp(v.logWeight(int(token)))}
	}
	return all
}

// rank maps x to an integer that sorts in descending order of x. +0 and -0 get the same integer, and NaN comes last.
func rank(x float32) uint32 {
	bits := math.Float32bits(x)
	switch {
	case x != x:
		return math.MaxUint32
	case x == 0:
		return 1<<31 - 1
	case x < 0:
		return bits
	default:
		return ^bits & (1<<31 - 1)
	}
}
