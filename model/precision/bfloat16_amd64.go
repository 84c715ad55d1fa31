package precision

import (
	"github.com/gomlx/compute/dtypes/bfloat16"
	"golang.org/x/sys/cpu"
)

// toBFloat16Vectors converts a prefix of x with SIMD instructions, and returns the length of that prefix. The
// slices must have the same length.
func toBFloat16Vectors(half []bfloat16.BFloat16, x []float32) int {
	n := len(x) &^ 15
	if !cpu.X86.HasAVX2 || n == 0 {
		return 0
	}

	toBFloat16AVX2(&half[0], &x[0], n)
	return n
}

// toBFloat16AVX2 converts n values. n must be a positive multiple of 16.
//
//go:noescape
func toBFloat16AVX2(half *bfloat16.BFloat16, x *float32, n int)
