package allreduce

import (
	"bytes"
	"slices"
)

// Pieces says how a vector is divided among the ranks. Each rank owns consecutive blocks,
// and all own the same number of present blocks, or one more. Partition computes it from
// the agreed exponents, so all ranks get the same result without a message.
type Pieces struct {
	agreed        []byte   // the exponents from Agree, before Requantize changes them
	bounds        []int    // piece r is blocks [bounds[r], bounds[r+1])
	presentBlocks []int    // number of present blocks of piece r; 0: the piece is never sent
	messages      [][]byte // the last message of piece r, whose memory the next one takes
}

// Partition divides a vector with the agreed exponents exps among the ranks. It copies
// exps.
func Partition(exps []byte, ranks int) Pieces {
	p := Pieces{
		agreed:        slices.Clone(exps),
		bounds:        make([]int, ranks+1),
		presentBlocks: make([]int, ranks),
		messages:      make([][]byte, ranks),
	}
	present := presentBlocks(exps)
	b := 0
	for r := range ranks {
		p.presentBlocks[r] = (r+1)*present/ranks - r*present/ranks
		b = skipPresent(exps, b, p.presentBlocks[r])
		p.bounds[r+1] = b
	}
	return p
}

// skipPresent returns the first present block after n present ones from block b on, or len(exps).
func skipPresent(exps []byte, b, n int) int {
	for ; b < len(exps) && (n > 0 || exps[b] == absent); b++ {
		if exps[b] != absent {
			n--
		}
	}
	return b
}

// presentBlocks returns how many blocks are not absent.
func presentBlocks(exps []byte) int { return len(exps) - bytes.Count(exps, []byte{absent}) }

// Range returns the blocks [from, to) that the rank owns.
func (p Pieces) Range(rank int) (from, to int) { return p.bounds[rank], p.bounds[rank+1] }

// count returns the number of pieces.
func (p Pieces) count() int { return len(p.presentBlocks) }

// blocks returns blocks [from, to) of v.
func blocks[T any](v []T, from, to int) []T {
	return v[min(from*Block, len(v)):min(to*Block, len(v))]
}
