// Package checksum computes a checksum of a vector that does not depend on how the vector is partitioned: the checksums of its
// parts add up to that of the whole. The cores of a host and the GPUs of a machine can therefore each check their own part of a
// training state, and still arrive at one number.
//
// The checksum is the sum of each element's bits times a factor, modulo 2⁶⁴. The factor of element i is
//
//	(ColumnKey.Uint32(i mod Row) | 1) · (RowKey.Uint32(i div Row) | 1)
//
// It is odd, so a change of any single element changes the checksum. Other changes go unnoticed with a probability of about 2⁻³⁰ at
// worst. The checksum detects faulty hardware, and is no protection against an attacker.
package checksum

import (
	"math"

	"carillon/job/rng"
)

// Row is the number of consecutive elements that share the second half of their factors.
const Row = 256

// These are the keys of the factors' two halves. They are part of checkpoint/FORMAT.md.
var (
	ColumnKey = rng.Key{0, 1}
	RowKey    = rng.Key{0, 2}
)

// columnFactors has the first half of the factors.
var columnFactors = func() (all [Row]uint32) {
	for i := range all {
		all[i] = ColumnKey.Uint32(uint64(i)) | 1
	}
	return all
}()

// Of returns the checksum of x, which is the part of a vector that begins at the index first.
func Of(x []float32, first int) (sum uint64) {
	row := uint64(first / Row)
	column := first % Row

	for len(x) > 0 {
		n := min(len(x), Row-column)
		sum += uint64(RowKey.Uint32(row)|1) * dot(x[:n], columnFactors[column:][:n])

		x = x[n:]
		row++
		column = 0
	}
	return sum
}

// plainDot returns the sum of the bits of each x[i] times factors[i].
func plainDot(x []float32, factors []uint32) (sum uint64) {
	factors = factors[:len(x)]
	for i, value := range x {
		sum += uint64(math.Float32bits(value)) * uint64(factors[i])
	}
	return sum
}
