package shard

import (
	"fmt"
	"math"
	"slices"

	"carillon/job"
	"carillon/job/tasks"
)

// Sampler holds the settings of a recipe that decide the batches.
// Its fields are described in package job; convert the result of job.Spec.SamplerConfig to get one.
type Sampler job.SamplerConfig

// evalRows returns the number of examples in an evaluation batch. In reinforcement learning, training samples
// p.Generations completions per prompt, but evaluation only one. An evaluation batch can therefore hold that many
// times more prompts.
func (p Sampler) evalRows() int { return p.MicroBatch * max(1, p.Generations) }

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

// checkChanges checks the settings for balanced sampling, token dropout and masking.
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

// endPosition returns how many examples the job draws in all epochs together. If Epochs is 0, there is no limit.
func (s *Set) endPosition(p Sampler) uint64 {
	if p.Epochs == 0 {
		return math.MaxUint64
	}
	return uint64(math.Ceil(float64(s.EpochLen()) * p.Epochs))
}
