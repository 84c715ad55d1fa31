package job

import (
	"cmp"
	"fmt"

	"carillon/job/tasks"
)

const (
	// usualLanes is the default of lanes, and the smallest batch size that is chosen. A job with little work in a lane gets half.
	usualLanes = 8
	// The batch size grows up to maxBatch if that leaves stepsPerEpoch.
	maxBatch, stepsPerEpoch = 32, 125
	// An example with one label gives a noisy gradient, and at a batch size of 8 a single hard example can destroy a classifier.
	// With at least headBatchExamples, a task with a head gets headBatch.
	headBatch, headBatchExamples = 16, 160
	// An embedding model gets maxBatch as long as an epoch has minVectorSteps.
	minVectorSteps = 10
	// laneTokens limits a lane's memory. Without a language model's logits, a lane may have laneValues: tokens times hidden size.
	laneTokens, laneValues = 512, 1 << 20
	// Each lane reads all weights and writes a whole gradient, which takes longer than computing a few tokens. A lane with fewer than
	// minLaneTokens is merged with another, unless the hidden size is above smallWidth: a large model needs many machines.
	minLaneTokens, smallWidth = 256, 1024
)

// chooseBatch returns lanes and micro_batch_size. The lengths must be chosen.
func (s Spec) chooseBatch(f Facts) (lanes, rows int) {
	if s.TaskType.Groups().Sampled { // the answers to one prompt fill a lane
		return usualLanes / 2, 1
	}
	batch, tokens := min(maxBatch, f.Examples/stepsPerEpoch), laneTokens
	if s.TaskType.HasHead() && f.Examples >= headBatchExamples {
		batch = max(batch, headBatch)
	}
	if s.TaskType.HasHead() && f.Width > 0 {
		tokens = max(tokens, laneValues/f.Width)
	}
	if s.TaskType.Output() == tasks.Vector { // there are no logits, and the other examples of a batch may be the negatives
		batch, tokens = min(maxBatch, f.Examples/minVectorSteps), max(tokens, laneValues/cmp.Or(f.Width, usualWidth))
	}
	fit := tokens / (s.SequenceLen + s.MaxTargetLength)
	if s.TaskType.ComparesAnswers() || s.TaskType.ScoresAnswers() {
		fit /= 2
	}
	rows = max(1, min(batch/usualLanes, fit))
	if 2*rows <= fit && rows*s.meanTokens(f) < minLaneTokens && f.Width <= smallWidth {
		return usualLanes / 2, 2 * rows
	}
	return usualLanes, rows
}

// meanTokens returns the tokens of an average example with its padded target. If the recipe sets the lengths, it is the limit.
func (s Spec) meanTokens(f Facts) int {
	if len(f.Lengths) == 0 {
		return s.SequenceLen + s.MaxTargetLength
	}
	sum := 0
	for _, n := range f.Lengths {
		sum += n
	}
	return sum/len(f.Lengths) + s.MaxTargetLength
}

// LanesAdvice says how to get more lanes, and keep the batch size as far as possible.
func (s Batching) LanesAdvice(lanes int) string {
	return fmt.Sprintf("set lanes: %d and micro_batch_size: %d", lanes, max(1, (s.Lanes*s.MicroBatchSize+lanes/2)/lanes))
}
