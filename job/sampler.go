package job

import "cmp"

// SamplerConfig has the settings that decide which rows a batch has. They come from several sections of a Spec.
type SamplerConfig struct {
	Seed       uint64
	Lanes      int
	MicroBatch int // number of rows per lane
	// Epochs is the number of epochs, each of shard.Set.EpochLen positions. Rows after that are
	// empty. With 0 the epochs never end, and max_steps ends the job.
	Epochs float64
	// Buckets are the possible lengths of a batch, ascending. A batch gets the
	// smallest that fits the lane's examples.
	Buckets []int
	// EvalExamples limits the number of evaluated validation examples. 0 means no limit.
	EvalExamples int
	// Balanced draws each training row with replacement: first a class, each with the
	// same probability, then one of its examples. It applies only to tasks.OneClass. If a shard has pools, they
	// are already balanced.
	Balanced bool
	// TokenDropout is the fraction of a training row's tokens that are replaced by a blank token,
	// in [0, 1). The first token of a segment is never replaced.
	TokenDropout float64
	// MLMProbability is the fraction of a row's tokens that are masked and predicted, in
	// (0, 1]. It is 0 unless the task's output is tasks.MaskedTokens.
	MLMProbability float64
	// TargetLen is the padded length of targets. It applies only to tasks.TargetTokens.
	TargetLen int
	// Generations is the number of answers that GRPO samples per prompt, or 0 for other tasks.
	Generations int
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
		EvalExamples:   s.EvalExamples,
		Balanced:       s.Balance == "sampling",
		TokenDropout:   s.TokenDropout,
		MLMProbability: s.MLMProbability,
		TargetLen:      cmp.Or(s.MaxTargetLength, s.SequenceLen),
		Generations:    s.NumGenerations,
	}

	if s.MaxSteps > 0 {
		p.Epochs = 0
	}
	if len(p.Buckets) == 0 {
		p.Buckets = []int{s.SequenceLen}
	}
	return p
}
