package allreduce

import (
	"carillon/job/rng"
)

// Gradient accumulates a lane's gradient, in blocks of 256 values. Quantization needs the largest exponent of each
// block, so Add computes it right away, while the values are still in the CPU cache.
//
// A block with exponent 0 is absent: it counts as all zeros, whatever its memory holds. Blocks to which nothing is
// added, such as most rows of an embedding's gradient, are therefore neither written nor read. The zero value is an
// empty vector.
type Gradient struct {
	values []float32 // undefined in absent blocks
	exps   []byte
}

// Reset makes g a vector of n zeros. If g's buffer is too small, Reset allocates a new one with the given capacity,
// which should be the largest n that g will ever need. The excess is cheap, because the operating system commits
// only the pages that are written.
func (g *Gradient) Reset(n, capacity int) {
	if cap(g.values) < n {
		g.values = make([]float32, capacity)
		g.exps = make([]byte, Blocks(capacity))
	}

	g.values = g.values[:n]
	g.exps = g.exps[:Blocks(n)]
	clear(g.exps)
}

// Add adds x to g[at : at+len(x)]. A block of only denormal numbers counts as zero.
func (g *Gradient) Add(at int, x []float32) {
	first := at / Block
	inParallel(Blocks(at+len(x))-first, func(from, to int) {
		for b := first + from; b < first+to; b++ {
			begin := max(at, b*Block)
			end := min(at+len(x), (b+1)*Block)
			g.exps[b] = g.addToBlock(b, begin-b*Block, x[begin-at:end-at])
		}
	})
}

// addToBlock adds x at an offset in block b, and returns the block's new exponent.
func (g *Gradient) addToBlock(b, offset int, x []float32) byte {
	values := block(g.values, b)
	target := values[offset : offset+len(x)]

	if g.exps[b] != absent {
		for i, v := range x {
			target[i] += v
		}
		return maxExponent(values)
	}

	// The block counts as zero, but its memory may hold stale values. Copy x instead of adding it, and zero the rest.
	clear(values[:offset])
	clear(values[offset+len(x):])

	top, done := copyWithMaxVectors(target, x)
	copy(target[done:], x[done:])
	return max(byte(top>>23), maxExponent(x[done:]))
}

// Exponents returns the exponent of each block, as MaxExponents computes it. They are valid until g changes.
func (g *Gradient) Exponents() []byte { return g.exps }

// Lane returns the gradient as an input for SumLanes, with the random key for stochastic rounding.
func (g *Gradient) Lane(noise rng.Key) Lane {
	return Lane{Gradient: g.values, Noise: noise, exps: g.exps}
}
