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
		begin := max(at, (first+from)*Block)
		end := min(at+len(x), (first+to)*Block)
		g.addToBlocks(first+from, first+to, begin, x[begin-at:end-at])
	})
}

// addToBlocks adds x to g[at : at+len(x)]. That range must touch exactly the blocks [from, to).
func (g *Gradient) addToBlocks(from, to, at int, x []float32) {
	allAbsent := presentBlocks(g.exps[from:to]) == 0

	// Bisect the range until it is all absent, or a single present block.
	if !allAbsent && to-from > 1 {
		middle := (from + to) / 2
		g.addToBlocks(from, middle, at, x[:middle*Block-at])
		g.addToBlocks(middle, to, middle*Block, x[middle*Block-at:])
		return
	}

	if allAbsent {
		// All these blocks count as zero, but their memory may hold stale values. Copy x instead of adding it, and
		// zero the rest of the first and the last block.
		values := blocks(g.values, from, to)
		offset := at - from*Block
		clear(values[:offset])
		n := copy(g.values[at:], x)
		clear(values[offset+n:])
	} else {
		for i, v := range x {
			g.values[at+i] += v
		}
	}

	for b := from; b < to; b++ {
		g.exps[b] = maxExponent(block(g.values, b))
	}
}

// Exponents returns the exponent of each block, as MaxExponents computes it. They are valid until g changes.
func (g *Gradient) Exponents() []byte { return g.exps }

// Lane returns the gradient as an input for SumLanes, with the random key for stochastic rounding.
func (g *Gradient) Lane(noise rng.Key) Lane {
	return Lane{Gradient: g.values, Noise: noise, exps: g.exps}
}
