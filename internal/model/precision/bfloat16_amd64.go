package precision

import (
	"github.com/gomlx/compute/dtypes/bfloat16"
	"golang.org/x/sys/cpu"
)

// toBFloat16Vectors converts the first values, and returns how many. The slices have the same length.
func toBFloat16Vectors(half []bfloat16.BFloat16, x []float32) int {
	n := len(x) &^ 15
	if !cpu.X86.HasAVX2 || n == 0 {
		return 0
	}

	toBFloat16AVX2(&half[0], &x[0], n)
	return n
}

// n is a multiple of 16, not 0.
//
//go:noescape
func toBFloat16AVX2(half *bfloat16.BFloat16, x *float32, n int)
