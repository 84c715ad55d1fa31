package allreduce

import (
	"bytes"
	"slices"
)

// pieces says how a vector is divided among the ranks. Each rank owns consecutive blocks,
// and the present blocks (exponent != 0) are spread as evenly as possible. The division depends
// only on the exponents from Agree, so all ranks compute the same pieces without communicating.
type pieces struct {
	agreed        []byte   // the exponents from Agree, before Requantize changes them
	bounds        []int    // piece r is blocks [bounds[r], bounds[r+1])
	presentBlocks []int    // number of present blocks in each piece; a piece without any is never sent
	messages      [][]byte // reusable message buffer for each piece
}

// partition divides a vector with the agreed exponents exps among the ranks. It copies
// exps.
func partition(exps []byte, ranks int) pieces {
	p := pieces{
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

// skipPresent skips n present blocks, starting at block b. It returns the next present block, or len(exps).
func skipPresent(exps []byte, b, n int) int {
	for ; b < len(exps); b++ {
		if exps[b] == absent {
			continue
		}
		if n == 0 {
			return b
		}
		n--
	}
	return b
}

// presentBlocks returns how many blocks are not absent.
func presentBlocks(exps []byte) int { return len(exps) - bytes.Count(exps, []byte{absent}) }

// Range returns the blocks [from, to) that the rank owns.
func (p pieces) Range(rank int) (from, to int) { return p.bounds[rank], p.bounds[rank+1] }

// count returns the number of pieces.
func (p pieces) count() int { return len(p.presentBlocks) }
