package shard

import (
	"math/bits"

	"carillon/job/rng"
)

// Permute returns element i of a pseudorandom permutation of [0, n), chosen by key, without
// computing the others.
func Permute(key rng.Key, i, n uint64) uint64 { return permute(key, i, n, false) }

// unpermute is the inverse of Permute: it returns the index at which the permutation has the given element.
func unpermute(key rng.Key, element, n uint64) uint64 { return permute(key, element, n, true) }

// FirstPosition returns how many other examples a job draws before the given one in its first epoch. n is the number
// of training examples.
func FirstPosition(seed, example, n uint64) uint64 {
	return unpermute(rng.NewKey(seed, rng.ForExamples, 0), example, n)
}

// permute maps i to another number in [0, n) with a 4-round Feistel network, or with its inverse. The network splits
// a number into two halves with equally many bits, so it permutes [0, m), where m is the smallest power of four
// that is at least n. A result of n or more is fed through the network again until it is below n (cycle walking).
// On average, that takes fewer than four passes.
func permute(key rng.Key, i, n uint64, inverse bool) uint64 {
	half := uint((bits.Len64(n-1) + 1) / 2)
	mask := uint64(1)<<half - 1

	for {
		left := i >> half
		right := i & mask
		for round := range uint64(4) {
			if inverse {
				left, right = right^(uint64(key.Uint32((3-round)<<32|left))&mask), left
			} else {
				left, right = right, left^(uint64(key.Uint32(round<<32|right))&mask)
			}
		}

		i = left<<half | right
		if i < n {
			return i
		}
	}
}

// epoch returns the epoch in which a job makes its p-th draw, and the training example that it draws. With n
// training examples, the epoch is p / n, and the example is element p mod n of that epoch's permutation.
func (s *Set) epoch(seed, p uint64) (epoch uint64, example int) {
	n := s.header.train
	epoch = p / n
	return epoch, int(Permute(rng.NewKey(seed, rng.ForExamples, epoch), p%n, n))
}

// example returns the index of the training example at a position in the sequence of all examples that a job draws.
func (s *Set) example(p Sampler, position uint64) int {
	seed := p.Fork.SeedOfOrder(p.Seed)
	if s.mix.pools() > 0 {
		return s.mix.example(seed, position)
	}
	if p.Balanced {
		return s.balanced(seed, position)
	}

	_, example := s.epoch(seed, position)
	return example
}

// balanced draws a class, then one of its training examples, with replacement. It skips
// classes without training examples.
func (s *Set) balanced(seed, position uint64) int {
	key := rng.NewKey(seed, rng.ForBalance, position)
	c := s.classes[intN(len(s.classes), key.Uint32(0), key.Uint32(1))]
	return c.first + intN(c.size, key.Uint32(2), key.Uint32(3))
}

// intN turns 64 random bits into a number in [0, n). The probabilities differ by at most 2^-64.
func intN(n int, high, low uint32) int {
	at, _ := bits.Mul64(uint64(high)<<32|uint64(low), uint64(n))
	return int(at)
}

// EvalOrder returns the index of the k-th of n validation examples to be evaluated. The setting eval_examples
// evaluates only a prefix of this order.
func EvalOrder(k, n int) int {
	return int(Permute(rng.NewKey(0, rng.ForSplit), uint64(k), uint64(n)))
}
