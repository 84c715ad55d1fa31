package allreduce

import (
	"carillon/job/rng"
)

// Gradient collects a lane's gradient from pieces. It records each block's exponent while the piece is in the
// cache. Blocks that get no piece are neither written nor read: most rows of an embedding's gradient.
// The zero value is empty.
type Gradient struct {
	values []float32 // undefined in absent blocks
	exps   []byte
}

// Reset makes g a vector of n zeros. It keeps its memory, or allocates capacity values, the most that g will ever need.
// The system provides only the pages that are written.
func (g *Gradient) Reset(n, capacity int) {
	if cap(g.values) < n {
		g.values, g.exps = make([]float32, capacity), make([]byte, Blocks(capacity))
	}
	g.values, g.exps = g.values[:n], g.exps[:Blocks(n)]
	clear(g.exps)
}

// Add adds x to the values from index at on. A block of only denormal numbers counts as zero.
func (g *Gradient) Add(at int, x []float32) {
	first := at / Block
	inParallel(Blocks(at+len(x))-first, func(from, to int) {
		begin := max(at, (first+from)*Block)
		end := min(at+len(x), (first+to)*Block)
		g.addToBlocks(first+from, first+to, begin, x[begin-at:end-at])
	})
}

// addToBlocks adds x at an index. It begins in block from, and ends in block to-1.
func (g *Gradient) addToBlocks(from, to, at int, x []float32) {
	switch {
	case presentBlocks(g.exps[from:to]) == 0:
		values := blocks(g.values, from, to)
		offset := at - from*Block
		clear(values[:offset])
		n := copy(g.values[at:], x)
		clear(values[offset+n:])
	case to-from > 1:
		middle := (from + to) / 2
		g.addToBlocks(from, middle, at, x[:middle*Block-at])
		g.addToBlocks(middle, to, middle*Block, x[middle*Block-at:])
		return
	default:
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

// Lane returns the gradient for SumLanes, with the random key for rounding it.
func (g *Gradient) Lane(noise rng.Key) Lane {
	return Lane{Gradient: g.values, Noise: noise, exps: g.exps}
}
