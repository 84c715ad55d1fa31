package allreduce

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"sync"

	"carillon/internal/floatbytes"
	"carillon/internal/parallel"
)

// Packed is the result of an all-reduce in its canonical encoding: the exponents of all blocks, the bit-packed values of
// the present blocks (exponent != 0), and the counters. These bytes do not depend on the algorithm or the number of
// nodes. They are hashed into the training state's digest, and a node that has missed a step fetches them.
//
// Packed blocks differ in size, so a block's offset cannot be computed from its number. An index of offsets lets
// several cores decode different ranges of blocks at once. A Packed is safe for concurrent use as long as the
// underlying bytes do not change.
type Packed struct {
	Counters Counters

	size   int    // the number of values
	exps   []byte // the exponent of each block, [Blocks(size)]
	blocks []byte
	index  []int // index[i] is the offset of block i*indexStride in blocks
}

// indexStride is the number of blocks from one entry of the index to the next.
const indexStride = 128

// Pack appends the canonical encoding of an all-reduce's result to dst, using all cores. It returns the extended
// slice, and a Packed that refers to the appended bytes without copying them. len(exps) is Blocks(len(sum)).
func Pack(dst []byte, exps []byte, sum []int32, counters Counters) ([]byte, Packed) {
	mustMatch("sum", len(sum), len(exps))

	// Compute the offsets first, so that each core can pack its blocks directly into dst.
	index := make([]int, (len(exps)+indexStride-1)/indexStride+1)
	parallel.Chunks(len(exps), indexStride, func(from, to int) {
		size := 0
		for b := from; b < to; b++ {
			if exps[b] != absent {
				values := block(sum, b)
				size += 1 + packedSize(len(values), width(values))
			}
		}
		index[from/indexStride+1] = size
	})
	for i := 1; i < len(index); i++ {
		index[i] += index[i-1]
	}

	start := len(dst)
	size := len(exps) + index[len(index)-1]
	dst = slices.Grow(dst, size+countersSize)[:start+size]
	p := Packed{
		Counters: counters,
		size:     len(sum),
		exps:     dst[start:][:len(exps)],
		blocks:   dst[start+len(exps):],
		index:    index,
	}

	parallel.Chunks(len(exps), indexStride, func(from, to int) {
		copy(p.exps[from:], exps[from:to])

		// place starts empty, and its capacity is this range's part of dst, so appending to it fills that part.
		i := from / indexStride
		place := p.blocks[index[i]:index[i]:index[i+1]]
		for b := from; b < to; b++ {
			if exps[b] != absent {
				place = packBlock(place, block(sum, b))
			}
		}
	})

	return counters.appendCanonical(dst), p
}

// ParsePacked returns a view of the canonical form of a sum of n values. It returns an error unless Pack could have written
// these bytes. It does not check the values: Dequantize finds those that are not finite.
func ParsePacked(data []byte, n int) (Packed, error) {
	rest, counters := cutCounters(data)
	if n < 0 || rest == nil || n > len(rest)*Block {
		return Packed{}, fmt.Errorf("canonical sum of %d bytes is too short for %d values", len(data), n)
	}

	p := Packed{
		Counters: counters,
		size:     n,
		exps:     rest[:Blocks(n)],
		blocks:   rest[Blocks(n):],
	}

	offset := 0
	for b, e := range p.exps {
		if b%indexStride == 0 {
			p.index = append(p.index, offset)
		}
		if e == absent {
			continue
		}

		size, err := packedBlockSize(p.blocks[offset:], p.blockLen(b))
		if err != nil {
			return Packed{}, fmt.Errorf("canonical sum: block %d: %w", b, err)
		}
		offset += size
	}
	if offset < len(p.blocks) {
		return Packed{}, fmt.Errorf("canonical sum: %d bytes are left after the last block", len(p.blocks)-offset)
	}

	return p, p.onAllCores(p.checkTight)
}

// checkTight returns an error if one of the blocks [from, to) uses more bits per value than it needs, or has padding
// bits that are not zero. Either would give the same sum a second encoding, with a different hash.
func (p Packed) checkTight(from, to int) error {
	var memory [Block]int32
	blocks := p.seek(from)

	for b := from; b < to; b++ {
		packed := blocks.next()
		if packed == nil {
			continue
		}

		values := memory[:p.blockLen(b)]
		unpackBlock(values, packed, set)

		tight := int(packed[0]) == width(values)
		if len(values) < Block { // Only a short block has padding.
			tight = bytes.Equal(packBlock(nil, values), packed)
		}
		if !tight {
			return fmt.Errorf("canonical sum: block %d is not packed as tightly as possible", b)
		}
	}
	return nil
}

// onAllCores splits the blocks into ranges, and calls do for them in parallel. If several calls fail, it returns the
// error of the lowest range.
func (p Packed) onAllCores(do func(from, to int) error) error {
	errs := make([]error, len(p.index))
	parallel.Chunks(len(p.exps), indexStride, func(from, to int) {
		errs[from/indexStride] = do(from, to)
	})
	return cmp.Or(errs...)
}

// blockLen returns the number of values in block b.
func (p Packed) blockLen(b int) int { return min(Block, p.size-b*Block) }

// blockReader reads the blocks of a Packed in order.
type blockReader struct {
	exps   []byte
	blocks []byte
}

// seek returns a reader that begins with block b.
func (p Packed) seek(b int) blockReader {
	entry := b / indexStride
	r := blockReader{exps: p.exps[entry*indexStride:], blocks: p.blocks[p.index[entry]:]}
	for range b % indexStride {
		r.next()
	}
	return r
}

// next returns the next packed block, or nil if it is absent.
func (r *blockReader) next() []byte {
	e := r.exps[0]
	r.exps = r.exps[1:]
	if e == absent {
		return nil
	}

	size := min(len(r.blocks), 1+packedSize(Block, int(r.blocks[0]))) // The last block may be short.
	packed := r.blocks[:size]
	r.blocks = r.blocks[size:]
	return packed
}

// A tile is a scratch buffer for dequantizing a few blocks at a time. It is small enough for a core's L1 cache.
type tile [tileBlocks * Block]float32

const tileBlocks = 8

var tiles = sync.Pool{New: func() any { return new(tile) }}

// Dequantize converts a finished sum to floats, on all cores:
//
//	float32(s) * 2^(E-126-(b-1))
//
// s is an integer of the sum, E its block's exponent, and b is q.Bits(). Results below 2^-126 become zero.
//
// The whole vector of floats is never in memory. Instead, visit is called concurrently with parts of it: g holds a
// few whole blocks, and starts at the index "from" of the vector. visit may modify g, but must not retain it. Parts
// with only absent (all-zero) blocks may be skipped.
//
// If an exponent is 255 or a value does not fit into a float32, the error wraps ErrNotFinite and names the first such block.
func (q Quantizer) Dequantize(p Packed, visit func(from int, g []float32)) error {
	return p.onAllCores(func(from, to int) error {
		return q.dequantizeTiles(p, from, to, func(first, next int, g []float32) {
			if presentBlocks(p.exps[first:next]) > 0 {
				visit(first*Block, g)
			}
		})
	})
}

// DequantizeRange converts the values [from, to) to floats, and calls visit with them in order, on the caller's
// goroutine. It skips no values, and the range may begin and end within a block. It panics on values for which
// Dequantize returns an error.
func (q Quantizer) DequantizeRange(p Packed, from, to int, visit func(from int, g []float32)) {
	err := q.dequantizeTiles(p, from/Block, Blocks(to), func(first, next int, g []float32) {
		offset := first * Block
		begin := max(from, offset)
		end := min(to, next*Block)
		visit(begin, g[begin-offset:end-offset])
	})
	if err != nil {
		panic(err)
	}
}

// dequantizeTiles converts the blocks [from, to) to floats, one tile at a time. It calls visit with each tile's range
// of blocks [first, next) and its floats g.
func (q Quantizer) dequantizeTiles(p Packed, from, to int, visit func(first, next int, g []float32)) error {
	floats := tiles.Get().(*tile)
	defer tiles.Put(floats)

	blocks := p.seek(from)
	for first := from; first < to; first += tileBlocks {
		next := min(first+tileBlocks, to)
		g := floats[:min(next*Block, p.size)-first*Block]

		for b := first; b < next; b++ {
			// The block is converted in place: values and integers are two views of the same memory.
			values := block(g, b-first)
			integers := floatbytes.Numbers[int32](floatbytes.Of(values))
			if packed := blocks.next(); packed != nil {
				unpackBlock(integers, packed, set)
			}

			if !q.dequantizeBlock(values, integers, int(p.exps[b])) {
				return fmt.Errorf("block %d of %d (values %d to %d): %w", b, len(p.exps), b*Block, b*Block+len(values)-1, ErrNotFinite)
			}
		}

		visit(first, next, g)
	}
	return nil
}
