package recipe

import (
	"maps"
	"math"
	"slices"

	"carillon/job"
	"carillon/job/rng"
)

// maxBuckets is the maximum number of length_buckets. Each costs a compilation, so one is chosen only if it saves a
// tenth of the computation.
const maxBuckets = 4

// batchLengths returns the length of each micro batch in an epoch of examples with these lengths. As in training, a step draws
// its examples at random, and sorts them by length. The order does not depend on the job's seed.
// A lane with groups has a micro batch for each of its passes.
func batchLengths(s job.Spec, f Tokens) (longest []int) {
	byLongest := func(a, b []int) int { return slices.Max(a) - slices.Max(b) }
	shuffled := slices.Clone(f.Groups)
	key := rng.NewKey(0, rng.ForBuckets)
	if shuffled == nil {
		shuffled = slices.Collect(slices.Chunk(f.Lengths, 1))
	} else {
		longest = []int{s.SequenceLen} // the shortest valid length may be above all rows
	}

	slices.SortStableFunc(shuffled, byLongest)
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

// chooseLengths returns the padded length of the longest micro batch, after shorter ones if they save enough. None
// is above maxLen.
func chooseLengths(lengths []int, maxLen int) []int {
	count := map[int]int{} // number of micro batches, by padded length
	for _, n := range lengths {
		count[min(job.PaddedLength(n), maxLen)]++
	}
	sorted := slices.Sorted(maps.Keys(count))
	chosen := sorted[len(sorted)-1:]
	for len(chosen) < maxBuckets {
		better, limit := chosen, computed(count, chosen)*9/10
		for _, n := range sorted {
			if with := append([]int{n}, chosen...); !slices.Contains(chosen, n) && computed(count, with) <= limit {
				better, limit = with, computed(count, with)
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

// computed returns the number of tokens if each micro batch is padded to the shortest length that fits.
func computed(count map[int]int, lengths []int) (tokens int) {
	for n, examples := range count {
		fits := math.MaxInt
		for _, length := range lengths {
			if length >= n {
				fits = min(fits, length)
			}
		}
		tokens += examples * fits
	}
	return tokens
}
