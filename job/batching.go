package job

import (
	"fmt"
	"math"
	"slices"

	"carillon/job/tasks"
)

// MaxLanes is the maximum number of lanes of a job. The all-reduce sums one 16-bit gradient value per lane
// (compression q16), and the sum of 2^12 such values fits an int32.
const MaxLanes = 4096

// MaxDenseAttention is the length, in tokens, of the longest rows whose attention scores are computed all at once. Longer rows
// get blockwise attention, which takes less memory and rounds differently.
const MaxDenseAttention = 1024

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

// LongestBucket returns the length that the longest batches are padded to, in tokens. It is at most sequence_len.
func (s Batching) LongestBucket() int { return slices.Max(s.LengthBuckets) }

// Passes describes the shapes of a lane's forward and backward passes. A lane usually needs one pass. If each
// example is a group of rows, such as a query and its documents, the lane sorts all rows by length and splits
// them into several passes.
type Passes struct {
	Rows    int   // number of rows in each pass
	Lengths []int // the lengths that rows are padded to, ascending
	Max     int   // maximum number of passes per lane
}

// PassShapes returns the number of rows in each pass of the job, and their padded lengths in ascending order.
func (s Spec) PassShapes() (rows int, lengths []int) {
	p := s.Passes(s.Objective, s.SequenceLen)
	return p.Rows, p.Lengths
}

// Passes works out how a lane is divided into forward and backward passes: how many rows each pass has, the lengths
// that they may be padded to, and how many passes there can be. sequenceLen is the length if there are no buckets.
func (b Batching) Passes(o Objective, sequenceLen int) Passes {
	p := Passes{Rows: b.MicroBatchSize, Lengths: b.LengthBuckets}
	if len(p.Lengths) == 0 {
		p.Lengths = []int{sequenceLen}
	}
	if b.PaddingFree {
		return Passes{Rows: 1, Lengths: b.PackedLengths, Max: 1}
	}

	// A pass pads all its rows to one length. Where the rows of a group are about equally long, such as a chosen and a
	// rejected answer, that wastes little, so a pass takes 2*micro_batch_size rows. This does not apply to embedding
	// models, whose queries are much shorter than their documents.
	similarRows := o.TaskType.HasGroups() && o.TaskType.Output() != tasks.Vector && o.GroupRows != 1

	switch {
	case o.TaskType.Example() == tasks.Prompt:
		// The model samples num_generations answers to each prompt. A row holds the prompt and one answer.
		var withAnswers []int
		for _, prompt := range p.Lengths {
			withAnswers = append(withAnswers, prompt+o.MaxCompletionLength)
		}

		p.Rows = o.NumGenerations
		p.Lengths = withAnswers
	case similarRows:
		p.Rows = 2 * b.MicroBatchSize
	}

	laneRows := b.MicroBatchSize * max(1, o.GroupRows, o.NumGenerations)
	p.Max = 1 + (laneRows-1)/max(1, p.Rows)

	return p
}

// BalanceLanes divides examples among lanes so that all get about the same number of tokens. lengths has the examples' lengths, the
// longest first. It returns each example's lane. The lanes are numbered by their tokens, from the most to the fewest.
//
// Each example goes to the lane that has the fewest tokens so far (Graham, 1969, https://doi.org/10.1137/0117039). If there are at
// most k examples for each lane, no lane gets more tokens than k of the longest example.
func BalanceLanes(lengths []int, lanes int) (laneOf []int) {
	tokens := make([]int, lanes)
	for _, n := range lengths {
		lane := slices.Index(tokens, slices.Min(tokens))
		tokens[lane] += n
		laneOf = append(laneOf, lane)
	}

	order := make([]int, lanes)
	for lane := range order {
		order[lane] = lane
	}
	slices.SortStableFunc(order, func(a, b int) int { return tokens[b] - tokens[a] })

	number := make([]int, lanes)
	for i, lane := range order {
		number[lane] = i
	}
	for i, lane := range laneOf {
		laneOf[i] = number[lane]
	}
	return laneOf
}
