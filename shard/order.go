package shard

import (
	"cmp"
	"slices"
	"sync"
)

// pick is an example for a row.
type pick struct {
	position uint64 // in the job, or in the order of evaluation
	example  int
	tokens   int
}

// span names the examples of a step or of an evaluation: those at n positions from first on.
type span struct {
	first    uint64
	n        int
	seed     uint64
	balanced bool
}

// sorter sorts the examples of a span. It keeps the last result, so that all lanes of a step
// together sort once.
type sorter struct {
	mu     sync.Mutex
	span   span
	sorted []pick
}

// batch returns micro batch j of a span whose examples are sorted by length: the longest first,
// equal ones by position. It has fewer than rows examples if the span ends. It uses dst's memory.
func (o *sorter) batch(dst []pick, of span, j, rows int, at func(position uint64) pick) []pick {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.span != of {
		o.span, o.sorted = of, o.sorted[:0]
		for i := range uint64(of.n) {
			o.sorted = append(o.sorted, at(of.first+i))
		}
		slices.SortFunc(o.sorted, longestFirst)
	}
	return append(dst[:0], o.sorted[min(j*rows, of.n):min((j+1)*rows, of.n)]...)
}

func longestFirst(a, b pick) int {
	return cmp.Or(cmp.Compare(b.tokens, a.tokens), cmp.Compare(a.position, b.position))
}

// lanePicks returns the examples of a lane at a step. It uses dst's memory.
func (s *Set) lanePicks(dst []pick, p Sampler, step uint64, lane int) []pick {
	size := uint64(p.Lanes) * uint64(p.MicroBatch)
	first := step * size
	end := s.endPosition(p)
	of := span{first: first, n: int(min(size, end-min(end, first))), seed: p.Seed, balanced: p.Balanced}
	return s.steps.batch(dst, of, lane, p.MicroBatch, func(position uint64) pick {
		return s.pick(position, s.example(p, position))
	})
}

// evalPicks returns the examples of evaluation batch j. It uses dst's memory.
func (s *Set) evalPicks(dst []pick, p Sampler, j int) []pick {
	return s.evaluations.batch(dst, span{n: s.EvalLen(p)}, j, p.evalRows(), func(k uint64) pick {
		return s.pick(k, s.evalExample(int(k)))
	})
}

func (s *Set) pick(position uint64, example int) pick {
	return pick{position: position, example: example, tokens: s.entry(example).tokens}
}
