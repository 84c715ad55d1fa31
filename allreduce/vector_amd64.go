package allreduce

import (
	"golang.org/x/sys/cpu"

	"carillon/job/rng"
)

// Most of the cost of quantizing a gradient is generating the noise for stochastic rounding, which takes five
// multiplications per value. AVX2 computes eight values at once. It gives the same bits as the scalar Go loops,
// because it does the same operations: integer arithmetic, one exact multiplication, one addition rounded to
// nearest, and one floor.
//
// Each function named ...Vectors handles a prefix of its input that fills whole AVX2 registers. The caller's scalar
// loop handles the rest, which is everything on a CPU without AVX2.

// useAVX2 reports whether this CPU has AVX2. Tests change it.
var useAVX2 = cpu.X86.HasAVX2

// useAVX512 reports whether this CPU has AVX-512. Only addNoisyVectors uses it, because that runs once for each lane.
var useAVX512 = cpu.X86.HasAVX512F

// constants are the values that the assembly keeps in registers.
type constants struct {
	first  uint32 // the low 32 bits of the first value's index
	k0     uint32 // the first word of the random key
	high   uint32 // the high 32 bits of the index, times the random generator's golden-ratio constant
	k1     uint32 // the second word of the random key
	shift  uint32 // added to the exponent field (addNoisy), or bits to shift right (shiftNoisy)
	lowest uint32 // the largest exponent field with which a value counts as zero (addNoisy)
	mask   uint32 // the noise bits to keep (shiftNoisy)
}

// constantsAt returns the constants that generate the noise for the indices first, first+1, and so on. These indices
// must share their high 32 bits, which is true within one block.
func constantsAt(noise rng.Key, first uint64) constants {
	const golden = 0x9E3779B9 // as in rng.Key.Uint32
	return constants{
		first: uint32(first),
		k0:    noise[0],
		high:  uint32(first>>32) * golden,
		k1:    noise[1],
	}
}

// addNoisyVectors scales a prefix of g by a power of two, rounds it stochastically, and adds the integers to sum. It
// returns the length of the prefix. shift and lowest are described in the type constants.
func addNoisyVectors(sum []int32, shift, lowest uint32, g []float32, noise rng.Key, first uint64) int {
	n := len(g) &^ 7
	if !useAVX2 || n == 0 {
		return 0
	}

	k := constantsAt(noise, first)
	k.shift = shift
	k.lowest = lowest

	if useAVX512 && n%64 == 0 {
		addNoisyAVX512(&sum[0], &g[0], n, &k)
	} else {
		addNoisyAVX2(&sum[0], &g[0], n, &k)
	}
	return n
}

// shiftNoisyVectors divides a prefix of sum by 2^shift, with stochastic rounding, and returns the length of the prefix.
func shiftNoisyVectors(sum []int32, shift int, noise rng.Key, first uint64) int {
	n := len(sum) &^ 7
	if !useAVX2 || n == 0 {
		return 0
	}

	k := constantsAt(noise, first)
	k.shift = uint32(shift)
	k.mask = 1<<shift - 1
	shiftNoisyAVX2(&sum[0], n, &k)
	return n
}

// maxMagnitudeVectors scans a prefix of g. It returns the float bits of the largest absolute value, and the length of
// the prefix.
func maxMagnitudeVectors(g []float32) (top uint32, n int) {
	n = len(g) &^ 31
	if !useAVX2 || n == 0 {
		return 0, 0
	}
	return maxMagnitudeAVX2(&g[0], n), n
}

// copyWithMaxVectors is maxMagnitudeVectors for src, and also copies the prefix to dst, which must be as long as src.
func copyWithMaxVectors(dst, src []float32) (top uint32, n int) {
	n = len(src) &^ 15
	if !useAVX2 || n == 0 {
		return 0, 0
	}
	return copyWithMaxAVX2(&dst[0], &src[0], n), n
}

// extremesVectors returns the minimum and the maximum of a prefix of s, and the length of the prefix. The range from
// low to high always includes 0.
func extremesVectors(s []int32) (low, high int32, n int) {
	n = len(s) &^ 15
	if !useAVX2 || n == 0 {
		return 0, 0, 0
	}
	low, high = extremesAVX2(&s[0], n)
	return low, high, n
}

// dequantizeVectors sets dst[i] = sum[i]*f1*f2 for a prefix of sum. It returns the largest exponent field that it has
// written, which reveals an overflow, and the length of the prefix.
func dequantizeVectors(dst []float32, sum []int32, f1, f2 float32) (top uint32, n int) {
	n = len(sum) &^ 7
	if !useAVX2 || n == 0 {
		return 0, 0
	}
	return dequantizeAVX2(&dst[0], &sum[0], n, f1, f2), n
}

// addInt16Vectors adds a prefix of values to sum, and returns the length of the prefix. The slices must have
// the same length.
func addInt16Vectors(sum []int32, values []int16) int {
	n := len(values) &^ 15
	if !useAVX2 || n == 0 {
		return 0
	}
	addInt16AVX2(&sum[0], &values[0], n)
	return n
}

// addInt16AVX2 requires n to be a positive multiple of 16.
//
//go:noescape
func addInt16AVX2(sum *int32, values *int16, n int)

// extremesAVX2 requires n to be a positive multiple of 16.
//
//go:noescape
func extremesAVX2(values *int32, n int) (low, high int32)

// dequantizeAVX2 requires n to be a positive multiple of 8.
//
//go:noescape
func dequantizeAVX2(dst *float32, sum *int32, n int, f1, f2 float32) uint32

// maxMagnitudeAVX2 requires n to be a positive multiple of 32.
//
//go:noescape
func maxMagnitudeAVX2(values *float32, n int) uint32

// copyWithMaxAVX2 requires n to be a positive multiple of 16.
//
//go:noescape
func copyWithMaxAVX2(dst, src *float32, n int) uint32

// addNoisyAVX2 requires n to be a positive multiple of 8.
//
//go:noescape
func addNoisyAVX2(sum *int32, values *float32, n int, k *constants)

// addNoisyAVX512 requires n to be a positive multiple of 64.
//
//go:noescape
func addNoisyAVX512(sum *int32, values *float32, n int, k *constants)

// shiftNoisyAVX2 requires n to be a positive multiple of 8, and k.shift to be 1 to 31.
//
//go:noescape
func shiftNoisyAVX2(sum *int32, n int, k *constants)
