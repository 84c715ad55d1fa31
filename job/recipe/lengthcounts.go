package recipe

import (
	"maps"
	"slices"

	"carillon/job"
)

// LengthCounts is a histogram of the records' lengths in tokens. Its keys are rounded up, as lengths are for padding
// (job.PaddedLength), and its values are numbers of records.
type LengthCounts map[int]int

// Add counts a record of n tokens.
func (c LengthCounts) Add(n int) { c[job.PaddedLength(n)]++ }

// Above returns the number of records whose padded length exceeds limit.
func (c LengthCounts) Above(limit int) int {
	records := 0
	for length, n := range c {
		if length > limit {
			records += n
		}
	}
	return records
}

// Total returns the number of all records.
func (c LengthCounts) Total() int { return c.Above(0) }

// covering returns the given percentile of the padded lengths, or 0 if there are no records.
func (c LengthCounts) covering(percent int) int {
	total := c.Total()

	covered := 0
	for _, length := range slices.Sorted(maps.Keys(c)) {
		covered += c[length]
		if 100*covered >= percent*total {
			return length
		}
	}
	return 0
}
