// Package rng generates all random numbers of a job. They depend only on the seed and on coordinates such as the
// step and the lane, so every node draws the same numbers, even when it repeats a step.
package rng

import "hash/fnv"

// Key is the key of a counter-based random number generator. Every random number of a
// job (order of examples, dropout masks, rounding, initial values) is a function of a key
// and an index, and the key is made from the seed and the place of use. So there is no
// random state to save, or to lose with a node.
type Key [2]uint32

// Purpose separates the random numbers of different uses.
type Purpose uint32

// The purposes. The parentheses list the coordinates that callers pass to NewKey after the purpose. "Position" is a
// row's index among all rows that the job trains on. Never renumber a purpose: the results of all jobs would change.
const (
	ForExamples          Purpose = 1  // the permutation of an epoch (epoch)
	ForDropout           Purpose = 2  // dropout masks (step, lane)
	ForRounding          Purpose = 3  // stochastic rounding of a lane's gradient (step, lane, bucket)
	ForRequantize        Purpose = 4  // requantization of the all-reduced gradient (step, bucket)
	ForInit              Purpose = 5  // a parameter's initial values (HashName(name))
	ForFingerprint       Purpose = 6  // the test batch and its parameters
	ForSplit             Purpose = 7  // the validation split
	ForTokenDropout      Purpose = 8  // the input tokens that are blanked (position)
	ForBalance           Purpose = 9  // the class and the example in class-balanced sampling (position)
	ForSampling          Purpose = 10 // the next token in text generation (index of the prompt)
	ForMasking           Purpose = 11 // the masked tokens and their replacements (position)
	ForValidationMasking Purpose = 12 // the masked tokens of a validation example, with seed 0 (hash of its tokens)
	ForPools             Purpose = 13 // the shuffle of a shard.Pool in weighted sampling (pool index, number of the pass through it)

	// ForGeneralTexts is for the texts on which the KL penalty (kl_weight) is computed, and has two uses. One is
	// sampling those texts (number of texts). The other is picking the text that a lane uses in a step, for which
	// the lane's dropout key serves as the seed.
	ForGeneralTexts Purpose = 15

	ForSweep       Purpose = 18 // the settings that a sweep tries (hash of the recipe key, round)
	ForLimit       Purpose = 21 // the records that a dataset's limit keeps, with seed 0
	ForBuckets     Purpose = 22 // the sample of the data that the lanes are fitted to, with seed 0
	ForCompletions Purpose = 23 // the tokens of an answer that a lane samples (position, index of the answer)
	ForForks       Purpose = 24 // the seed of the order of examples in a fork with other data (the fork's step)
)

// NewKey returns the key for a seed, a purpose and the place of use, such as step and
// lane.
func NewKey(seed uint64, purpose Purpose, where ...uint64) Key {
	k := Key{uint32(seed), uint32(seed >> 32)}
	k = k.fold(uint64(purpose))
	for _, w := range where {
		k = k.fold(w)
	}
	return k
}

// Uint32 returns the i-th number, 32 random bits. For a fixed key and fixed high bits of i it
// is a bijection of the low 32 bits. Package nn computes the same in graphs, with
// uint32 operations only.
func (k Key) Uint32(i uint64) uint32 {
	return scramble((scramble(uint32(i)^k[0]) + uint32(i>>32)*golden) ^ k[1])
}

// Uniform returns the i-th number as a float32 in [0, 1), a multiple of 2^-24.
func (k Key) Uniform(i uint64) float32 { return float32(k.Uint32(i)>>8) * (1.0 / (1 << 24)) }

// HashName returns the hash of a parameter's name for NewKey (FNV-1a, 64 bits).
func HashName(name string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(name))
	return h.Sum64()
}

const golden = 0x9E3779B9 // 2^32 / golden ratio, odd

// fold returns a key that depends on k and x.
func (k Key) fold(x uint64) Key {
	a := scramble(k[0] ^ uint32(x))
	b := scramble((k[1] + a) ^ uint32(x>>32)*golden)
	return Key{a + b, b}
}

// scramble is a bijection of 32 bits. Each input bit changes each output bit with a
// probability near one half (C. Wellons, "Prospecting for hash functions", 2018: lowbias32).
func scramble(x uint32) uint32 {
	x ^= x >> 16
	x *= 0x7feb352d
	x ^= x >> 15
	x *= 0x846ca68b
	x ^= x >> 16
	return x
}
