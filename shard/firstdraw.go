package shard

import (
	"slices"
	"sync"
)

// A value that never changes for an example, such as its reference log-probabilities in DPO, need be computed only once. Its last bits
// depend on the other examples of the lane, so it is defined as what the lane of the example's first draw gives.
// That definition uses only positions in the order of examples, and no steps, so a fork that changes nothing keeps its parent's values.

// firstDraws remembers where a job first draws each example.
type firstDraws struct {
	mu    sync.Mutex // guards the fields below
	order span       // identifies the order of the examples
	next  uint64     // the first position that is not in at yet
	at    map[int]uint64
}

// firstDraw returns the first position in the job's order that has the same example as the given one.
func (s *Set) firstDraw(p Sampler, position uint64) uint64 {
	f := &s.firstDraws
	f.mu.Lock()
	defer f.mu.Unlock()

	order := span{seed: p.Fork.SeedOfOrder(p.Seed), balanced: p.Balanced}
	if f.at == nil || f.order != order {
		f.order = order
		f.next = 0
		f.at = map[int]uint64{}
	}

	for ; f.next <= position; f.next++ {
		drawn := s.example(p, f.next)
		if _, isKnown := f.at[drawn]; !isKnown {
			f.at[drawn] = f.next
		}
	}
	return f.at[s.example(p, position)]
}

// Repeats returns the examples of a step that were drawn before it too. The step is counted from 0.
func (s *Set) Repeats(p Sampler, step uint64) (examples []int) {
	first, n := s.positionsOf(p, step)
	for position := first; position < first+n; position++ {
		if s.firstDraw(p, position) < first {
			examples = append(examples, s.example(p, position))
		}
	}
	return examples
}

// Examples returns the index in the shard of each example in a batch from a Set.
func (b *Batch) Examples() (examples []int) {
	for _, x := range b.picks {
		examples = append(examples, x.example)
	}
	return examples
}

// origin says where a training batch comes from.
type origin struct {
	set     *Set
	sampler Sampler
}

// IsFirstDraw reports whether a lane's example i is the job's first draw of it. A validation example has no other draws.
func (b *Batch) IsFirstDraw(i int) bool {
	o := b.origin
	return o.set == nil || o.set.firstDraw(o.sampler, b.picks[i].position) == b.picks[i].position
}

// FirstLane returns the lane in which the job first draws the batch's example i. For a validation batch, that is b itself.
//
// If that draw is skipped, or comes before a fork, it is the lane that one of the job's own steps would have there.
func (b *Batch) FirstLane(i int) *Batch {
	s := b.origin.set
	p := b.origin.sampler
	if s == nil {
		return b
	}

	position := s.firstDraw(p, b.picks[i].position)
	size := uint64(p.Lanes) * uint64(p.MicroBatch)
	end := position + size - (position+size-p.Fork.Position%size)%size
	first := max(end, size) - size

	lanes := s.lanesAt(p, first, min(end, s.endPosition(p))-first)
	hasDraw := func(picks []pick) bool {
		return slices.ContainsFunc(picks, func(x pick) bool { return x.position == position })
	}

	lane := &Batch{picks: slices.Clone(lanes[slices.IndexFunc(lanes, hasDraw)])}
	s.trainingRows(lane, p)
	return lane
}
