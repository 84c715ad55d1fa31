package job

import (
	"fmt"
	"math"
	"slices"
)

// MaxLanes is the maximum number of lanes of a job. The all-reduce sums one 16-bit gradient value per lane
// (compression q16), and the sum of 2^12 such values fits an int32.
const MaxLanes = 4096

// MaxDenseAttention is the length, in tokens, of the longest rows whose causal attention scores are computed all at once.
// Longer rows skip the blocks of scores that are masked, which also takes less memory, and rounds differently.
const MaxDenseAttention = 256

// TotalSteps returns max_steps if it is set, and otherwise ceil(examples * num_epochs / batch size). It rounds up
// only once, because a batch may span two epochs. The steps of a fork include its parent's.
func (s Batching) TotalSteps(examples int) uint64 {
	if s.MaxSteps > 0 {
		return uint64(s.MaxSteps)
	}

	seen := s.examplesInEpochs(examples)
	perStep := uint64(s.Lanes) * uint64(s.MicroBatchSize)
	remaining := seen - min(seen, s.Fork.Position)
	return s.Fork.Step + (remaining+perStep-1)/perStep
}

// examplesInEpochs returns the number of examples in num_epochs epochs of the given length.
func (s Batching) examplesInEpochs(examples int) uint64 {
	return uint64(math.Ceil(float64(examples) * s.NumEpochs))
}

// LanesAdvice tells the user how to get the given number of lanes at about the same batch size, for example
// "set lanes: 16 and micro_batch_size: 2".
func (s Batching) LanesAdvice(lanes int) string {
	microBatchSize := max(1, (s.Lanes*s.MicroBatchSize+lanes/2)/lanes)
	return fmt.Sprintf("set lanes: %d and micro_batch_size: %d", lanes, microBatchSize)
}

// PaddedLength rounds n tokens up to a standard length: a multiple of 8 up to 64, and above that one of four
// lengths per doubling (80, 96, 112, 128, 160, and so on). Each length needs a compiled program, so standard
// lengths let jobs with different data share the cached programs.
func PaddedLength(n int) int {
	step := 8
	for 8*step < n {
		step *= 2
	}
	return max(1, (n+step-1)/step) * step
}

// LongestBucket returns the most tokens that an example may have. It is at most sequence_len.
func (s Batching) LongestBucket() int { return slices.Max(s.LengthBuckets) }
