package recipe

import (
	"maps"
	"math"
	"slices"

	"carillon/job"
	"carillon/job/rng"
)

// maxBuckets is the maximum number of length_buckets. Each length costs a compilation.
const maxBuckets = 4

// batchLengths simulates an epoch, and returns the length of the longest row of each micro-batch. As in training,
// a step draws its examples at random, and sorts them by length. The order does not depend on the job's seed. If a
// lane splits its rows into several passes (see job.Passes), each pass counts as a micro-batch.
func batchLengths(s job.Spec, tokens Tokens) (longest []int) {
	// An example is represented by the lengths of its rows.
	shuffled := slices.Clone(tokens.Groups)
	if shuffled == nil {
		shuffled = slices.Collect(slices.Chunk(tokens.Lengths, 1))
	} else {
		// Make sure that one bucket reaches sequence_len, whose smallest valid value may exceed every row.
		longest = []int{s.SequenceLen}
	}

	// Sort before the Fisher-Yates shuffle, so that the shuffle starts from a canonical order.
	byLongest := func(a, b []int) int { return slices.Max(a) - slices.Max(b) }
	slices.SortStableFunc(shuffled, byLongest)

	key := rng.NewKey(0, rng.ForBuckets)
	for i := range shuffled {
		j := key.Uint32(uint64(i)) % uint32(i+1)
		shuffled[i], shuffled[j] = shuffled[j], shuffled[i]
	}

	passRows, _ := s.PassShapes()
	for step := range slices.Chunk(shuffled, s.Lanes*s.MicroBatchSize) {
		slices.SortStableFunc(step, byLongest)
		for lane := range slices.Chunk(step, s.MicroBatchSize) {
			rows := slices.Concat(lane...)
			slices.Sort(rows)
			for i := len(rows) - 1; i >= 0; i -= max(1, passRows) {
				longest = append(longest, rows[i])
			}
		}
	}
	return longest
}

// chooseLengths returns ascending length buckets, up to maxLen, for micro-batches of these lengths. It starts with
// a bucket for the longest micro-batch, and greedily adds buckets that save at least a tenth of the tokens.
func chooseLengths(lengths []int, maxLen int) []int {
	count := map[int]int{} // number of micro-batches, by padded length
	for _, n := range lengths {
		count[min(job.PaddedLength(n), maxLen)]++
	}
	sorted := slices.Sorted(maps.Keys(count))
	chosen := sorted[len(sorted)-1:]

	for len(chosen) < maxBuckets {
		better := chosen
		limit := paddedTokens(count, chosen) * 9 / 10
		for _, n := range sorted {
			if slices.Contains(chosen, n) {
				continue
			}

			candidate := append([]int{n}, chosen...)
			if tokens := paddedTokens(count, candidate); tokens <= limit {
				better = candidate
				limit = tokens
			}
		}

		if len(better) == len(chosen) {
			break
		}
		slices.Sort(better)
		chosen = better
	}
	return chosen
}

// paddedTokens returns the total length of the micro-batches if each is padded to the shortest length that fits.
// count maps a length to its number of micro-batches.
func paddedTokens(count map[int]int, lengths []int) (tokens int) {
	for n, batches := range count {
		fits := math.MaxInt
		for _, length := range lengths {
			if length >= n {
				fits = min(fits, length)
			}
		}
		tokens += batches * fits
	}
	return tokens
}
