package recipe

import (
	"iter"
	"maps"
	"math"
	"slices"

	"carillon/job"
	"carillon/job/rng"
)

// maxBuckets is the maximum number of length_buckets. Each length costs a compilation.
const maxBuckets = 4

// simulateSteps yields the examples of each step of an epoch, the shortest first. An example is represented by the lengths of its rows.
// As in training, a step draws its examples at random. The simulation has a fixed seed, not the job's.
func simulateSteps(s job.Spec, tokens Tokens) iter.Seq[[][]int] {
	examples := slices.Clone(tokens.Groups)
	if tokens.Groups == nil {
		examples = slices.Collect(slices.Chunk(slices.Sorted(slices.Values(tokens.Lengths)), 1))
	}

	// Sort before the Fisher-Yates shuffle, so that the shuffle starts from a canonical order.
	byLongest := func(a, b []int) int { return slices.Max(a) - slices.Max(b) }
	slices.SortStableFunc(examples, byLongest)

	key := rng.NewKey(0, rng.ForBuckets)
	for i := range examples {
		j := key.Uint32(uint64(i)) % uint32(i+1)
		examples[i], examples[j] = examples[j], examples[i]
	}

	return func(yield func([][]int) bool) {
		for step := range slices.Chunk(examples, s.Lanes*s.MicroBatchSize) {
			slices.SortStableFunc(step, byLongest)
			if !yield(step) {
				return
			}
		}
	}
}

// batchLengths simulates an epoch without padding_free, and returns the length of the longest row of each micro-batch.
//
// If an example has several rows, such as a query and its documents, a lane may need several forward passes for
// them. Each pass is padded separately, so it counts as a micro-batch here.
func batchLengths(s job.Spec, tokens Tokens) (longest []int) {
	if tokens.Groups != nil {
		// sequence_len has a minimum, so with very short texts it can exceed every row. tokens.Lengths has been
		// adjusted for that, but tokens.Groups has not. Add a micro-batch of that length, so that it gets a bucket.
		longest = []int{s.SequenceLen}
	}

	s.PaddingFree = false
	passRows, _ := s.PassShapes()

	for step := range simulateSteps(s, tokens) {
		for lane := range slices.Chunk(step, s.MicroBatchSize) {
			rows := slices.Concat(lane...)
			slices.Sort(rows)
			// The passes take passRows rows each, starting with the longest. rows[i] is the longest row of its pass.
			for i := len(rows) - 1; i >= 0; i -= max(1, passRows) {
				longest = append(longest, rows[i])
			}
		}
	}
	return longest
}

// packedLaneLengths simulates an epoch with padding_free, and returns the tokens of each lane that has any.
func packedLaneLengths(s job.Spec, tokens Tokens) (all []int) {
	for step := range simulateSteps(s, tokens) {
		lengths := slices.Concat(step...)
		slices.Reverse(lengths)

		ofLane := make([]int, min(s.Lanes, len(lengths)))
		for i, lane := range job.BalanceLanes(lengths, s.Lanes) {
			ofLane[lane] += lengths[i]
		}
		all = append(all, ofLane...)
	}
	return all
}

// chooseLengths picks the lengths that batches are padded to, given the unpadded length of each micro-batch. The
// result is ascending, and at most maxLen. It starts with one bucket for the longest micro-batch. It then keeps adding
// the bucket that saves the most padding, as long as that cuts the total number of tokens by at least a tenth.
func chooseLengths(lengths []int, maxLen int) []int {
	count := map[int]int{} // number of micro-batches, by padded length
	for _, n := range lengths {
		count[min(job.PaddedLength(n), maxLen)]++
	}
	candidates := slices.Sorted(maps.Keys(count))
	chosen := []int{slices.Max(candidates)}

	for len(chosen) < maxBuckets {
		var best []int // chosen plus one more length; nil if no length saves enough
		bestTokens := paddedTokens(count, chosen) * 9 / 10
		for _, n := range candidates {
			if slices.Contains(chosen, n) {
				continue
			}

			extended := append([]int{n}, chosen...)
			if tokens := paddedTokens(count, extended); tokens <= bestTokens {
				best = extended
				bestTokens = tokens
			}
		}

		if best == nil {
			break
		}
		slices.Sort(best)
		chosen = best
	}
	return chosen
}

// paddedTokens returns the total length of the micro-batches if each is padded to the shortest length that fits.
// count maps a length to its number of micro-batches.
func paddedTokens(count map[int]int, lengths []int) (tokens int) {
	for n, batches := range count {
		padded := math.MaxInt
		for _, length := range lengths {
			if length >= n {
				padded = min(padded, length)
			}
		}
		tokens += batches * padded
	}
	return tokens
}
