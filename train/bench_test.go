package train

import (
	"fmt"
	"testing"

	"carillon/allreduce"
	"carillon/job"
	"carillon/shard"
)

// BenchmarkHost measures everything in a step but the gradient, on one node with one lane.
// The larger size is GPT-2 small, trained whole.
func BenchmarkHost(b *testing.B) {
	for _, size := range []int{4 << 20, 124_439_808} {
		b.Run(fmt.Sprint(size), func(b *testing.B) { benchmarkHost(b, size) })
	}
}

func benchmarkHost(b *testing.B, size int) {
	q, err := allreduce.NewQuantizer(allreduce.Q8, 1)
	if err != nil {
		b.Fatal(err)
	}
	t := &Trainer{
		cfg:       Config{Data: &shard.Set{}, Saver: &member{}, Spec: job.Spec{Lanes: 1, AdamBeta1: 0.9, AdamBeta2: 0.999, AdamEpsilon: 1e-8, MaxGradNorm: 1}},
		quantizer: q,
		state:     State{W: make([]float32, size), M: make([]float32, size), V: make([]float32, size)},
		history:   history{limit: KeptSums(size)},
		bounds:    []int{0, size},
		buffers:   newBuffers(size),
	}
	t.adam = adamW(t.cfg.Spec, nil)
	lane := make([]float32, size)
	for i := range lane {
		lane[i] = float32(i%1009)*1e-3 - 0.5
	}
	b.SetBytes(4 * int64(size))
	for b.Loop() {
		clear(t.buffers.exps)
		allreduce.MaxExponents(t.buffers.exps, lane)
		q.SumLanes(t.buffers.sum, t.buffers.exps, allreduce.Lane{Gradient: lane, Noise: job.RandomKey{1, 2}})
		q.Requantize(t.buffers.sum, t.buffers.exps, job.RandomKey{3, 4}, 0)
		sum := t.newSum(1, t.history.memory(1, true))
		if err := t.addPart(sum, 0, t.buffers.sum, t.buffers.exps, allreduce.Counters{allreduce.Tokens: 100}); err != nil {
			b.Fatal(err)
		}
		if _, err := t.optimizerStep(sum); err != nil {
			b.Fatal(err)
		}
	}
}
