package shard

import (
	"cmp"
	"slices"
	"sync"

	"carillon/job"
)

// pick is the example that was drawn for one row of a batch.
type pick struct {
	position uint64 // index in the sequence of examples that training or evaluation draws
	example  int    // index of the example in the shard
	tokens   int    // length of the example
}

// span identifies the examples of a step: those at the positions [first, first+n).
type span struct {
	first    uint64
	n        int
	seed     uint64
	balanced bool

	packedLanes int // the number of lanes if they are packed, or 0
}

// sorter sorts the examples of a span by length. It caches the last result, so that a step is sorted only once for
// all of its lanes.
type sorter struct {
	mu     sync.Mutex
	span   span
	sorted []pick
	laneOf []int // the lane of each of sorted, if the span has packed lanes
}

// batch sorts the examples of a span with longestFirst, divides them into micro-batches, and returns micro-batch j. Each has the
// given number of rows, or else about the same number of tokens if the lanes are packed. At the end of the span, the result may be
// short or empty. It reuses dst's memory.
func (o *sorter) batch(dst []pick, sp span, j, rows int, pickAt func(position uint64) pick) []pick {
	o.mu.Lock()
	defer o.mu.Unlock()

	if o.span != sp {
		o.sort(sp, pickAt)
	}

	if sp.packedLanes == 0 {
		return append(dst[:0], o.sorted[min(j*rows, sp.n):min((j+1)*rows, sp.n)]...)
	}

	dst = dst[:0]
	for i, lane := range o.laneOf {
		if lane == j {
			dst = append(dst, o.sorted[i])
		}
	}
	return dst
}

func (o *sorter) sort(sp span, pickAt func(position uint64) pick) {
	o.span = sp
	o.sorted = o.sorted[:0]
	for i := range uint64(sp.n) {
		o.sorted = append(o.sorted, pickAt(sp.first+i))
	}
	slices.SortFunc(o.sorted, longestFirst)

	if sp.packedLanes > 0 {
		var lengths []int
		for _, x := range o.sorted {
			lengths = append(lengths, x.tokens)
		}
		o.laneOf = job.BalanceLanes(lengths, sp.packedLanes)
	}
}

func longestFirst(a, b pick) int {
	return cmp.Or(cmp.Compare(b.tokens, a.tokens), cmp.Compare(a.position, b.position))
}

// positionsOf returns the positions [first, first+n) that belong to a step, which is counted from 0.
func (s *Set) positionsOf(p Sampler, step uint64) (first, n uint64) {
	size := uint64(p.Lanes) * uint64(p.MicroBatch)
	first = p.Fork.PositionAfter(step, size)
	end := max(first, s.endPosition(p))
	return first, min(size, end-first)
}

// lanePicks returns the examples of a lane at a step. It uses dst's memory.
func (s *Set) lanePicks(dst []pick, p Sampler, step uint64, lane int) []pick {
	first, n := s.positionsOf(p, step)
	if slices.Contains(p.SkipSteps, step+1) {
		n = 0
	}

	sp := span{
		first:    first,
		n:        int(n),
		seed:     p.Seed,
		balanced: p.Balanced,
	}
	if p.PackedLengths != nil {
		sp.packedLanes = p.Lanes
	}

	return s.steps.batch(dst, sp, lane, p.MicroBatch, func(position uint64) pick {
		return s.pick(position, s.example(p, position))
	})
}

// Draw is an example that a step trains on.
type Draw struct {
	Lane    int
	Example int // its index in the shard

	pick pick
}

// Draws returns the examples of a step, which is counted from 0, in the order of the lanes.
func (s *Set) Draws(p Sampler, step uint64) (draws []Draw) {
	var picks []pick
	for lane := range p.Lanes {
		picks = s.lanePicks(picks, p, step, lane)
		for _, x := range picks {
			draws = append(draws, Draw{Lane: lane, Example: x.example, pick: x})
		}
	}
	return draws
}

func (s *Set) pick(position uint64, example int) pick {
	return pick{position: position, example: example, tokens: s.entry(example).tokens}
}
