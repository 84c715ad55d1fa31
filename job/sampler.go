package job

import (
	"cmp"

	"carillon/job/layout"
)

// SamplerConfig holds the settings that determine the rows of each batch. They come from several sections of a Spec.
type SamplerConfig struct {
	Seed       uint64
	Lanes      int
	MicroBatch int // mean number of examples per lane
	// Epochs is the number of passes over the training data. If the data ends within the last step, that step has
	// fewer examples. 0 means that the data repeats until max_steps ends the job.
	Epochs float64
	// Buckets are the lengths that GRPO's prompts are padded to, ascending. No example is longer than the last.
	Buckets []int
	// Layout and Reading decide which lane gets an example.
	Layout  layout.Plan
	Reading layout.Reading
	// EvalExamples limits the number of evaluated validation examples. 0 means no limit.
	EvalExamples int
	// Balanced turns on class-balanced sampling with replacement: each row draws a class uniformly, and then one of
	// its examples. It applies only to single-label classification. It is ignored if the shard stores its own sampling
	// weights, as for a weighted mix of datasets, because those weights already include the balancing.
	Balanced bool
	// TokenDropout is the fraction of a training row's tokens that are replaced by a placeholder, such as the mask
	// token. It is in [0, 1). The first token of each example in the row is never replaced.
	TokenDropout float64
	// MLMProbability is the fraction of a row's tokens that are masked and predicted, in
	// (0, 1]. It is 0 except for masked language modeling.
	MLMProbability float64
	// TargetLen is the most tokens in a target of an encoder-decoder model.
	TargetLen int
	// Generations is the number of answers that GRPO samples per prompt, or 0 for other tasks.
	Generations int
	// Fork says where in the data a fork begins.
	Fork Fork
	// SkipSteps are the steps without examples, counted from 1.
	SkipSteps []uint64
}

// SamplerConfig returns the settings of the job's sampler. sequence_len is the default for length_buckets and
// max_target_length. With max_steps, num_epochs is ignored.
func (s Spec) SamplerConfig() SamplerConfig {
	p := SamplerConfig{
		Seed:           s.Seed,
		Lanes:          s.Lanes,
		MicroBatch:     s.MicroBatchSize,
		Epochs:         s.NumEpochs,
		Buckets:        s.LengthBuckets,
		Layout:         s.LanePlan(),
		Reading:        s.Reading(),
		EvalExamples:   s.EvalExamples,
		Balanced:       s.Balance == "sampling",
		TokenDropout:   s.TokenDropout,
		MLMProbability: s.MLMProbability,
		TargetLen:      cmp.Or(s.MaxTargetLength, s.SequenceLen),
		Generations:    s.NumGenerations,
		Fork:           s.Fork,
		SkipSteps:      s.SkipSteps,
	}

	if s.MaxSteps > 0 {
		p.Epochs = 0
	}
	if len(p.Buckets) == 0 {
		p.Buckets = []int{s.SequenceLen}
	}
	return p
}
