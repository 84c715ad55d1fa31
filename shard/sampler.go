package shard

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"carillon/job"
	"carillon/job/tasks"
)

// Sampler holds the settings of a recipe that decide the batches.
type Sampler struct {
	Seed       uint64
	Lanes      int
	MicroBatch int // rows of a lane
	// Epochs is the number of epochs, each of Set.EpochLen positions. Rows after that are
	// empty. 0: no end (max_steps ends the job).
	Epochs float64
	// Buckets are the possible lengths of a batch, ascending. A batch gets the
	// smallest that fits the lane's examples.
	Buckets []int
	// EvalExamples limits the number of evaluated validation examples; 0: all.
	EvalExamples int
	// Balanced draws each training row with replacement: first a class, each with the
	// same probability, then one of its examples. tasks.OneClass only. The pools of a shard
	// that has some are balanced already.
	Balanced bool
	// TokenDropout is the fraction of a training row's tokens that are replaced by Blank,
	// in [0, 1). The first token of a segment is never replaced.
	TokenDropout float64
	// MLMProbability is the fraction of a row's tokens that are masked and predicted, in
	// (0, 1]. tasks.MaskedTokens only, else 0.
	MLMProbability float64
	// TargetLen is the padded length of targets. tasks.TargetTokens only.
	TargetLen int
	// Generations is the number of answers that are sampled for a training example, if any are.
	Generations int
}

// evalRows returns the examples of an evaluation batch. Each has one answer, so it has as many answers as a training batch.
func (p Sampler) evalRows() int { return p.MicroBatch * max(1, p.Generations) }

// SamplerOf returns the sampler of a recipe. sequence_len is the default for length_buckets and
// max_target_length. With max_steps, num_epochs is ignored.
func SamplerOf(spec job.Spec) Sampler {
	p := Sampler{
		Seed:           spec.Seed,
		Lanes:          spec.Lanes,
		MicroBatch:     spec.MicroBatchSize,
		Epochs:         spec.NumEpochs,
		Buckets:        spec.LengthBuckets,
		EvalExamples:   spec.EvalExamples,
		Balanced:       spec.Balance == "sampling",
		TokenDropout:   spec.TokenDropout,
		MLMProbability: spec.MLMProbability,
		TargetLen:      cmp.Or(spec.MaxTargetLength, spec.SequenceLen),
		Generations:    spec.NumGenerations,
	}
	if spec.MaxSteps > 0 {
		p.Epochs = 0
	}
	if len(p.Buckets) == 0 {
		p.Buckets = []int{spec.SequenceLen}
	}
	return p
}

// Check returns an error if the sampler does not fit this set. Batch and EvalBatch need a sampler
// that has passed it.
func (s *Set) Check(p Sampler) error {
	switch {
	case p.Lanes < 1 || p.MicroBatch < 1:
		return fmt.Errorf("lanes %d, micro_batch_size %d: expected at least 1 for both", p.Lanes, p.MicroBatch)
	case len(p.Buckets) == 0 || p.Buckets[0] < 1 || !slices.IsSorted(p.Buckets):
		return fmt.Errorf("length_buckets %v: expected ascending lengths of at least 1", p.Buckets)
	case p.Buckets[len(p.Buckets)-1] < s.MaxLen():
		return fmt.Errorf("length_buckets %v: the longest example has %d tokens and fits into none", p.Buckets, s.MaxLen())
	case math.IsNaN(p.Epochs) || p.Epochs < 0 || p.EvalExamples < 0:
		return fmt.Errorf("num_epochs %v, eval_examples %d: expected 0 or more for both", p.Epochs, p.EvalExamples)
	case s.MaxTarget() > p.TargetLen:
		return fmt.Errorf("max_target_length %d: the longest target has %d tokens", p.TargetLen, s.MaxTarget())
	}
	return s.checkChanges(p)
}

// checkChanges checks the settings that change training rows at random.
func (s *Set) checkChanges(p Sampler) error {
	info := s.Info()
	switch {
	case p.Balanced && info.Task.Output() != tasks.OneClass:
		return fmt.Errorf("balance sampling: the shard's task is %v, which has no classes", info.Task)
	case p.TokenDropout > 0 && info.Task.HasGroups():
		return fmt.Errorf("token_dropout %v: task %v has none", p.TokenDropout, info.Task)
	case !(p.TokenDropout >= 0 && p.TokenDropout < 1):
		return fmt.Errorf("token_dropout %v: expected 0 or more, and less than 1", p.TokenDropout)
	case p.TokenDropout > 0 && info.Blank < 0:
		return fmt.Errorf("token_dropout %v: the tokenizer has no token that can replace others", p.TokenDropout)
	}
	return info.checkMasking(p)
}

// endPosition returns the first position after the last epoch.
func (s *Set) endPosition(p Sampler) uint64 {
	if p.Epochs == 0 {
		return math.MaxUint64
	}
	return uint64(math.Ceil(float64(s.EpochLen()) * p.Epochs))
}
