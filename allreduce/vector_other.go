//go:build !amd64

package allreduce

import (
	"carillon/job/rng"
)

// Only amd64 has SIMD code. These stubs report that they have handled no values, so the callers' scalar loops do
// all the work.

func addNoisyVectors([]int32, uint32, uint32, []float32, rng.Key, uint64) int { return 0 }

func shiftNoisyVectors([]int32, int, rng.Key, uint64) int { return 0 }

func maxMagnitudeVectors([]float32) (top uint32, n int) { return 0, 0 }

func copyWithMaxVectors(_, _ []float32) (top uint32, n int) { return 0, 0 }

func extremesVectors([]int32) (low, high int32, n int) { return 0, 0, 0 }

func dequantizeVectors([]float32, []int32, float32, float32) (top uint32, n int) { return 0, 0 }

func packVectors([]byte, []int32, int) int { return 0 }

func unpackVectors([]int32, []byte, int, int32) int { return 0 }

func addInt16Vectors([]int32, []int16) int { return 0 }
