package recipe

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"carillon/job"
	"carillon/job/tasks"
)

func batchKeys() []key {
	return []key{
		{
			name:   "lanes",
			value:  usualLanes,
			doc:    "[4 or 8](../guides/settings.md#defaults), by model and data",
			choose: chooseLanes,
			unless: []string{"micro_batch_size"},
			bounds: between(1, job.MaxLanes),
			remote: anyValue,
		},
		{
			name:   "micro_batch_size",
			value:  1,
			doc:    "[chosen](../guides/settings.md#defaults) from the data",
			choose: chooseMicroBatchSize,
			unless: []string{"lanes"},
			bounds: between(1, 1<<16),
			remote: anyValue,
		},
		{
			name:    "length_buckets",
			doc:     "[chosen](../guides/settings.md#defaults) from the data",
			choose:  chooseBuckets,
			unsaved: true,
			check:   checkBuckets,
			remote:  anyValue,
		},
		{
			name:     "max_steps",
			doc:      "0, `num_epochs` decides",
			bounds:   nonNegative,
			excludes: "num_epochs",
			remote:   anyValue,
		},
		{
			name:     "num_epochs",
			doc:      "3, or up to 10 for a small dataset; 1 to 3 for preferences and grpo",
			choose:   chooseEpochs,
			bounds:   between(0, 1<<20),
			excludes: "max_steps",
			check: func(r *resolver) string {
				return when(r.spec.NumEpochs == 0 && r.spec.MaxSteps == 0, "0, and max_steps is 0 too; expected one of the two above 0")
			},
			remote: anyValue,
		},
		{name: "seed", value: 42, why: "as in transformers", remote: anyValue},
	}
}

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

// batchForData returns the lanes, and the examples in each, that suit the data and the model.
func (r *resolver) batchForData() (lanes, rows int) {
	task := r.spec.TaskType

	switch {
	case r.facts.Tokens.Examples == 0, r.spec.SamplePacking: // a packed row has several examples already
		return usualLanes, 1
	case task == tasks.GRPO: // the answers to one prompt fill a lane
		return usualLanes / 2, 1
	}

	fit := r.examplesThatFit()
	rows = max(1, min(r.wantedBatchSize()/usualLanes, fit))

	hasLittleWork := rows*r.meanTokens() < minLaneTokens && r.facts.Base.Width <= smallWidth
	if hasLittleWork && 2*rows <= fit {
		return usualLanes / 2, 2 * rows
	}
	return usualLanes, rows
}

// wantedBatchSize returns the batch size for the number of examples, whatever their lengths.
func (r *resolver) wantedBatchSize() int {
	task := r.spec.TaskType
	examples := r.facts.Tokens.Examples

	if task.Output() == tasks.Vector { // the other examples of a batch may be the negatives
		return min(maxBatch, examples/minVectorSteps)
	}

	batch := min(maxBatch, examples/stepsPerEpoch)
	if task.HasHead() && examples >= headBatchExamples {
		return max(batch, headBatch)
	}
	return batch
}

// examplesThatFit returns how many of the longest examples a lane has memory for. It may be 0.
func (r *resolver) examplesThatFit() int {
	task := r.spec.TaskType

	tokens := laneTokens
	if !task.PredictsTokens() {
		tokens = max(tokens, laneValues/cmp.Or(r.facts.Base.Width, usualWidth))
	}

	fit := tokens / max(1, r.exampleLength()+r.targetLength())
	if task.Example() == tasks.Pair {
		return fit / 2
	}
	return fit
}

// meanTokens returns the tokens of an average example with its padded target.
func (r *resolver) meanTokens() int {
	lengths := r.facts.Tokens.Lengths
	if len(lengths) == 0 {
		return r.exampleLength() + r.targetLength()
	}

	sum := 0
	for _, n := range lengths {
		sum += n
	}
	return sum/len(lengths) + r.targetLength()
}

func chooseLanes(r *resolver) (any, string) {
	lanes, rows := r.batchForData()

	advice := job.Batching{Lanes: lanes, MicroBatchSize: rows}.LanesAdvice(2 * lanes)
	return lanes, r.ifTrained(fmt.Sprintf("up to %d machines can share the job; for %d, %s", lanes, 2*lanes, advice))
}

func chooseMicroBatchSize(r *resolver) (any, string) {
	lanes, rows := r.batchForData()
	return rows, r.ifTrained(fmt.Sprintf("in each lane: batches of %d suit this much data", lanes*rows))
}

// batchSize returns the examples of a step. It is at least 1, so that a wrong value gets its error, and no panic.
func (r *resolver) batchSize() int { return max(1, r.spec.Lanes*r.spec.MicroBatchSize) }

func chooseEpochs(r *resolver) (any, string) {
	if r.facts.Tokens.Examples == 0 {
		return 1, ""
	}

	epochs := r.epochsForData()
	switch epochs {
	case 3:
		return epochs, r.ifTrained("as usual")
	case r.spec.TaskType.Defaults().MaxEpochs:
		return epochs, r.ifTrained("the data is small")
	}
	return epochs, r.ifTrained("for enough steps")
}

// epochsForData returns as many epochs as give the task enough steps, within its limits. The examples must be known.
func (r *resolver) epochsForData() float64 {
	defaults := r.spec.TaskType.Defaults()

	// A classifier needs more steps for each further class, and to compare two texts.
	steps := defaults.MinSteps
	if r.spec.TaskType == tasks.SeqCls {
		const stepsPerClass = 25
		steps = min(steps+stepsPerClass*max(0, len(r.spec.Labels)-2), 3*defaults.MinSteps)
		if r.facts.Tokens.Pairs {
			steps = max(steps, 2*defaults.MinSteps)
		}
	}

	enough := math.Ceil(float64(steps*r.batchSize()) / float64(r.facts.Tokens.Examples))
	return min(max(defaults.MinEpochs, enough), defaults.MaxEpochs)
}

func chooseBuckets(r *resolver) (any, string) {
	const reason = "the lengths of the data, in tokens"

	s := r.spec
	if len(r.facts.Tokens.Lengths) == 0 || s.Lanes < 1 || s.MicroBatchSize < 1 {
		return []int{s.SequenceLen}, reason
	}

	s.SequenceLen = r.exampleLength()
	buckets := chooseLengths(batchLengths(s, r.facts.Tokens), s.SequenceLen)

	// Only the batches that have a long replayed example are padded to its length.
	extend := func(length int) {
		if length > slices.Max(buckets) {
			buckets = append(buckets[max(0, len(buckets)+1-maxBuckets):], length)
		}
	}
	for _, longest := range r.facts.Tokens.Replayed {
		extend(r.padded(longest.Example))
	}
	if s.ReplayFraction() > 0 { // replayed plain text is cut into rows of sequence_len
		extend(r.spec.SequenceLen)
	}

	return buckets, reason
}

func checkBuckets(r *resolver) string {
	buckets := r.spec.LengthBuckets

	isValid := len(buckets) >= 1 && len(buckets) <= maxBuckets && buckets[0] >= 2
	for i := 1; i < len(buckets); i++ {
		isValid = isValid && buckets[i-1] < buckets[i]
	}

	// Chosen buckets end at the longest example, which may be far below the limit. Written ones must cover the limit.
	limit := r.spec.SequenceLen
	isValid = isValid && slices.Max(buckets) <= limit && (slices.Max(buckets) == limit || !r.wrote("length_buckets"))

	return when(!isValid, "%v; expected one to %d lengths from 2, ascending, the last one sequence_len (%d)", buckets, maxBuckets, limit)
}
