package shard

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"

	"carillon/job/rng"
)

// Pool is a set of training examples that fills a fixed fraction of each epoch. Each pool is sampled without
// replacement, and is reshuffled when all of its examples have been drawn. One such cycle is called a pass.
type Pool struct {
	// Examples is the number of examples in the pool.
	Examples int

	// Draws is how many examples each epoch draws from the pool. If it exceeds Examples, examples repeat within an
	// epoch. If it is smaller, one pass over the pool takes more than an epoch.
	Draws int
}

// poolSize is the size of a row in the file's table of pools.
const poolSize = 16

// mix assigns a pool to each position in a job's sequence of examples. A shard without pools uses the zero value.
//
// first[i] is the index of pool i's first example. draws[i] is the number of draws per epoch of all pools before i.
// Both slices have one extra element at the end, which holds the total.
type mix struct{ first, draws []uint64 }

func newMix(pools []Pool) mix {
	if len(pools) == 0 {
		return mix{}
	}

	m := mix{first: []uint64{0}, draws: []uint64{0}}
	for i, p := range pools {
		m.first = append(m.first, m.first[i]+uint64(p.Examples))
		m.draws = append(m.draws, m.draws[i]+uint64(p.Draws))
	}
	return m
}

func (m mix) pools() int { return max(0, len(m.first)-1) }

// draw returns the pool that a position draws from, and the number of earlier draws from that pool.
//
// It splits the list of pools into two halves, and interleaves the halves in proportion to their draws, as evenly
// as integers allow (Bresenham 1965). For example, a ratio of 2:1 gives A B A A B A. It then repeats this within
// the chosen half. Each pool gets exactly its share of an epoch. In any other range of positions, the error is at
// most one draw per split.
func (m mix) draw(position uint64) (pool int, earlier uint64) {
	from := 0
	to := m.pools()
	for to-from > 1 {
		middle := (from + to) / 2
		part := m.draws[middle] - m.draws[from]
		all := m.draws[to] - m.draws[from]

		// Of the first n positions, round(n*part/all) go to the first half of the pools. If that count grows when
		// this position is included, the position goes to the first half. Either way, the position is then
		// renumbered to count only the positions of its own half.
		inFirstHalf := fractionOf(position, part, all)
		if fractionOf(position+1, part, all) > inFirstHalf {
			to = middle
			position = inFirstHalf
		} else {
			from = middle
			position -= inFirstHalf
		}
	}
	return from, position
}

// fractionOf returns round(n*part/all) without overflow. It requires part < all.
func fractionOf(n, part, all uint64) uint64 {
	high, low := bits.Mul64(n, part)
	low, carry := bits.Add64(low, all/2, 0)
	quotient, _ := bits.Div64(high+carry, low, all)
	return quotient
}

// example returns the training example of a position.
func (m mix) example(seed, position uint64) int {
	pool, earlier := m.draw(position)
	n := m.first[pool+1] - m.first[pool]
	return int(m.first[pool] + Permute(passKey(seed, pool, earlier/n), earlier%n, n))
}

// passKey returns the random number key that shuffles one pass over a pool. Pool 0 uses the same keys as the
// epochs of a job without pools.
func passKey(seed uint64, pool int, pass uint64) rng.Key {
	if pool == 0 {
		return rng.NewKey(seed, rng.ForExamples, pass)
	}
	return rng.NewKey(seed, rng.ForPools, uint64(pool), pass)
}

// FirstPositionIn returns the position at which a job first draws an example, given as an index within its pool.
// It searches the positions one by one, so a late position takes long to find.
func FirstPositionIn(seed uint64, pools []Pool, pool, example int) uint64 {
	m := newMix(pools)
	drawsBefore := unpermute(passKey(seed, pool, 0), uint64(example), uint64(pools[pool].Examples))

	// The example follows that many draws from its own pool. Draws from other pools can only delay it.
	for position := drawsBefore; ; position++ {
		drawnPool, earlier := m.draw(position)
		if drawnPool == pool && earlier == drawsBefore {
			return position
		}
	}
}

// EpochLen returns how many examples an epoch draws: the sum of the pools' Draws, or Len if there are no pools.
func (s *Set) EpochLen() int {
	if m := s.mix; m.pools() > 0 {
		return int(m.draws[m.pools()])
	}
	return s.Len()
}

// checkPools returns an error unless the pools partition the training examples, and each has at least one draw.
func checkPools(pools []Pool, train uint64) error {
	var examples, draws uint64
	for i, p := range pools {
		examples += uint64(p.Examples)
		draws += uint64(p.Draws)
		if p.Examples < 1 || p.Draws < 1 || examples > maxItems || draws > maxItems {
			return fmt.Errorf("pool %d: %d examples and %d draws; expected at least 1 of both, and at most %d in all pools",
				i, p.Examples, p.Draws, uint64(maxItems))
		}
	}

	if examples != train {
		return fmt.Errorf("the pools have %d examples, expected all %d training examples", examples, train)
	}
	return nil
}

// checkMembers checks that exactly Pool.Examples of the training examples belong to each pool. These must be sorted by pool, which
// poolOf returns for an index.
func checkMembers(pools []Pool, train int, poolOf func(example int) int) error {
	if len(pools) == 0 {
		pools = []Pool{{Examples: train, Draws: train}}
	}
	if err := checkPools(pools, uint64(train)); err != nil {
		return err
	}

	first := 0
	for i, p := range pools {
		if poolOf(first) != i || poolOf(first+p.Examples-1) != i {
			return fmt.Errorf("pool %d does not have the %d examples that it declares", i, p.Examples)
		}
		first += p.Examples
	}
	return nil
}

func appendPools(b []byte, pools []Pool) []byte {
	for _, p := range pools {
		b = binary.LittleEndian.AppendUint64(b, uint64(p.Examples))
		b = binary.LittleEndian.AppendUint64(b, uint64(p.Draws))
	}
	return b
}

// readPools reads the table of pools, which lies between the examples and the file's final hash (see FORMAT.md).
func (h *header) readPools(data []byte) error {
	from := h.poolsAt()
	to := uint64(len(data)-hashSize) - h.datasetsSize()
	if from >= to || (to-from)%poolSize != 0 {
		return errors.New("the table of pools is incomplete: truncated or damaged")
	}

	for row := data[from:to]; len(row) > 0; row = row[poolSize:] {
		h.pools = append(h.pools, Pool{
			Examples: int(binary.LittleEndian.Uint64(row)),
			Draws:    int(binary.LittleEndian.Uint64(row[8:])),
		})
	}
	return checkPools(h.pools, h.train)
}
