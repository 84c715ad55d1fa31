package layout

import (
	"cmp"
	"math"
	"slices"
)

// Example holds texts that stay in one lane, such as the two answers of a preference.
type Example []Text

// Balance divides examples among lanes so that all get about the same number of distinct tokens, and none more than p.Examples
// examples. It returns the indices of each lane's examples, the largest first. The lanes are ordered by their tokens, from the most
// to the fewest.
//
// The largest example comes first, and each goes to the lane that is then the shortest (Graham, 1969, https://doi.org/10.1137/0117039).
// What an example shares with a lane does not count there, so examples with the same system prompt tend to meet.
func (p Plan) Balance(examples []Example, lanes int) [][]int {
	sizes := make([]int, len(examples))
	for i, x := range examples {
		sizes[i] = LoadOf(x, p.Shared).Total()
	}

	largestFirst := sequence(len(examples))
	slices.SortStableFunc(largestFirst, func(i, j int) int { return sizes[j] - sizes[i] })

	type lane struct {
		examples []int
		tokens   int
	}
	all := make([]lane, lanes)
	neighbors := newNeighbors(examples, p.Shared)
	shared := make([]int, lanes)

	for _, i := range largestFirst {
		neighbors.sharedWithLanes(i, shared)

		best := 0
		fewest := math.MaxInt
		for number, l := range all {
			tokens := l.tokens + sizes[i] - shared[number]
			isBetter := cmp.Or(cmp.Compare(tokens, fewest), len(l.examples)-len(all[best].examples)) < 0
			if isBetter && len(l.examples) < p.Examples {
				best = number
				fewest = tokens
			}
		}

		all[best] = lane{examples: append(all[best].examples, i), tokens: fewest}
		neighbors.laneAt[neighbors.place[i]] = best
	}

	slices.SortStableFunc(all, func(a, b lane) int { return b.tokens - a.tokens })

	result := make([][]int, lanes)
	for i, l := range all {
		result[i] = l.examples
	}
	return result
}

// neighbors orders examples by their first texts. Two examples then share as many tokens as the least of any two between them.
type neighbors struct {
	place  []int // each example's place in that order
	shared []int // what the example at each place shares with the one before
	laneAt []int // the lane of the example at each place, or -1
}

func newNeighbors(examples []Example, limit int) neighbors {
	firstTexts := make([]Text, len(examples))
	for i, x := range examples {
		firstTexts[i] = x[0]
	}

	order, shared := depthFirst(firstTexts, limit)
	n := neighbors{place: make([]int, len(order)), shared: shared, laneAt: slices.Repeat([]int{-1}, len(order))}
	for place, i := range order {
		n.place[i] = place
	}
	return n
}

// sharedWithLanes sets shared[lane] to the most tokens that an example shares with one in that lane.
func (n neighbors) sharedWithLanes(example int, shared []int) {
	// A lane is rarely missing among so many neighbors, and without a limit a large batch would take quadratic time.
	reach := 8 * len(shared)

	clear(shared)
	for _, direction := range []int{-1, 1} {
		at := n.place[example]
		tokens := math.MaxInt

		for range reach {
			next := at + direction
			if next < 0 || next == len(n.place) || tokens == 0 {
				break
			}

			tokens = min(tokens, n.shared[max(at, next)])
			if lane := n.laneAt[next]; lane >= 0 {
				shared[lane] = max(shared[lane], tokens)
			}
			at = next
		}
	}
}
