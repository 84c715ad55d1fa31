package shard

import (
	"slices"
	"sync"

	"carillon/job/layout"
)

// pick is the example that was drawn for one row of a batch.
type pick struct {
	position uint64 // index in the sequence of examples that training or evaluation draws
	example  int    // index of the example in the shard
	tokens   int    // length of the example
}

// span identifies the lanes of a step: the examples at the positions [first, first+n), and the settings that divide them.
type span struct {
	first    uint64
	n        int
	seed     uint64
	balanced bool

	lanes, examples, shared int
	reading                 layout.Reading
}

// lastStep caches the lanes of a step, so that its examples are divided only once for all of them.
type lastStep struct {
	mu    sync.Mutex
	span  span
	lanes [][]pick
}

// divide returns the examples of each lane. It gives no lane more than the layout allows, or than the given number if that is larger.
func (s *Set) divide(picks []pick, p Sampler, lanes, perLane int) [][]pick {
	examples := make([]layout.Example, len(picks))
	for i, picked := range picks {
		x, _ := s.read(s.entry(picked.example), nil)
		if s.header.info.Task.HasGroups() {
			g, _ := unpackGroup(x.Tokens, x.Labels) // Open has validated the group.
			x = g.Example()
		}
		examples[i] = s.header.info.Texts(x, p.Reading)
	}

	plan := p.Layout
	plan.Examples = max(plan.Examples, perLane)

	all := make([][]pick, lanes)
	for lane, indices := range plan.Balance(examples, lanes) {
		for _, i := range indices {
			all[lane] = append(all[lane], picks[i])
		}
	}
	return all
}

// positionsOf returns the positions [first, first+n) that belong to a step, which is counted from 0.
func (s *Set) positionsOf(p Sampler, step uint64) (first, n uint64) {
	size := uint64(p.Lanes) * uint64(p.MicroBatch)
	first = p.Fork.PositionAfter(step, size)
	end := max(first, s.endPosition(p))
	return first, min(size, end-first)
}

// lanesOf returns the examples of each lane at a step. The caller must not change them.
func (s *Set) lanesOf(p Sampler, step uint64) [][]pick {
	first, n := s.positionsOf(p, step)
	if slices.Contains(p.SkipSteps, step+1) {
		n = 0
	}
	return s.lanesAt(p, first, n)
}

// lanesAt is lanesOf for the n positions from first.
func (s *Set) lanesAt(p Sampler, first, n uint64) [][]pick {
	sp := span{
		first:    first,
		n:        int(n),
		seed:     p.Fork.SeedOfOrder(p.Seed),
		balanced: p.Balanced,
		lanes:    p.Lanes,
		examples: max(p.Layout.Examples, p.MicroBatch),
		shared:   p.Layout.Shared,
		reading:  p.Reading,
	}

	last := &s.steps
	last.mu.Lock()
	defer last.mu.Unlock()

	if last.span != sp {
		var picks []pick
		for position := first; position < first+n; position++ {
			picks = append(picks, s.pick(position, s.example(p, position)))
		}

		last.span = sp
		last.lanes = s.divide(picks, p, p.Lanes, p.MicroBatch)
	}
	return last.lanes
}

// Draw is an example that a step trains on.
type Draw struct {
	Lane    int
	Example int // its index in the shard

	pick pick
}

// Draws returns the examples of a step, which is counted from 0, in the order of the lanes.
func (s *Set) Draws(p Sampler, step uint64) (draws []Draw) {
	for lane, picks := range s.lanesOf(p, step) {
		for _, x := range picks {
			draws = append(draws, Draw{Lane: lane, Example: x.example, pick: x})
		}
	}
	return draws
}

func (s *Set) pick(position uint64, example int) pick {
	return pick{position: position, example: example, tokens: s.entry(example).tokens}
}
