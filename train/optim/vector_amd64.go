package optim

import "golang.org/x/sys/cpu"

// Most of the work of an update is two divisions and a square root. AVX computes eight
// values at once. It gives the same bits as the plain Go loops, because it performs the same operations in the same
// order, and IEEE 754 defines the result of each.

// useAVX reports whether this CPU has AVX. Tests change it.
var useAVX = cpu.X86.HasAVX

// applyVectors updates a prefix of the vectors with AVX, and returns its length. All vectors must have the same
// length.
func (c *constants) applyVectors(w, g, m, v []float32) int {
	n := len(w) &^ 7
	if !useAVX || n == 0 {
		return 0
	}

	applyAVX(&w[0], &g[0], &m[0], &v[0], n, c)
	return n
}

// divideVectors divides a prefix of g by d with AVX, and returns its length.
//
// It divides in float32, which is three times as fast as float64. If d is exactly a float32, this gives the same bits
// as dividing in float64 and rounding to float32. The double rounding is harmless, because the significands have 53
// and 24 bits, and 53 >= 2·24+2 (Figueroa, 1995, https://doi.org/10.1145/221332.221334).
func divideVectors(g []float32, d float64) int {
	n := len(g) &^ 7
	isFloat32 := float64(float32(d)) == d
	if !useAVX || n == 0 || !isFloat32 {
		return 0
	}

	divideAVX(&g[0], n, float32(d))
	return n
}

// squaresVectors computes the sums of squares of the first blocks with AVX, and returns the number of blocks done.
func squaresVectors(sums []float64, g []float32) int {
	if !useAVX {
		return 0
	}

	n := (len(g) / block) &^ 7
	for b := 0; b < n; b += 8 {
		squaresAVX((*[8]float64)(sums[b:]), (*[8 * block]float32)(g[b*block:]))
	}
	return n
}

//go:noescape
func squaresAVX(sums *[8]float64, values *[8 * block]float32)

// In divideAVX and applyAVX, n must be a positive multiple of 8.
//
//go:noescape
func divideAVX(values *float32, n int, by float32)

//go:noescape
func applyAVX(w, grad, m, v *float32, n int, c *constants)
