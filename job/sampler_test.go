package job

import (
	"slices"
	"testing"
)

func TestSamplerConfig(t *testing.T) {
	spec := Spec{
		Tokenization: Tokenization{SequenceLen: 64},
		Batching:     Batching{Seed: 4, Lanes: 8, MicroBatchSize: 2, NumEpochs: 1.5},
		Evaluation:   Evaluation{EvalExamples: 128},
	}
	if p := spec.SamplerConfig(); p.Seed != 4 || p.Lanes != 8 || p.MicroBatch != 2 || p.Epochs != 1.5 || p.EvalExamples != 128 ||
		!slices.Equal(p.Buckets, []int{64}) || p.TargetLen != 64 || p.Balanced || p.TokenDropout != 0 {
		t.Errorf("sampler %+v", p)
	}

	spec.MaxSteps = 10
	spec.LengthBuckets = []int{32, 64}
	if p := spec.SamplerConfig(); p.Epochs != 0 || !slices.Equal(p.Buckets, []int{32, 64}) {
		t.Errorf("with max_steps and length_buckets: sampler %+v", p)
	}

	spec.MaxTargetLength = 16
	spec.Balance = "sampling"
	spec.TokenDropout = 0.25
	spec.MLMProbability = 0.5
	if p := spec.SamplerConfig(); p.TargetLen != 16 || !p.Balanced || p.TokenDropout != 0.25 || p.MLMProbability != 0.5 {
		t.Errorf("with max_target_length, balance, token_dropout and mlm_probability: sampler %+v", p)
	}
}
