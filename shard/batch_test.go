package shard

import (
	"math"
	"slices"
	"strings"
	"testing"

	"carillon/job/tasks"
)

// firstTokens returns the first token of each real row, which identifies the example.
func firstTokens(b *Batch) []int32 {
	var out []int32
	for i := range b.Real {
		out = append(out, b.Tokens[i*b.Len])
	}
	return out
}

// Eight lanes of two rows hold the same examples as one lane of sixteen.
func TestBatchDependsOnlyOnThePosition(t *testing.T) {
	s := build(t, pairs(53))

	var wide, narrow Batch
	for _, step := range []uint64{0, 1, 5, 10_000_000} {
		s.Batch(&wide, Sampler{Lanes: 1, MicroBatch: 16, Seed: 3, Buckets: []int{7}}, step, 0)
		var rows []int32
		for lane := range 8 {
			s.Batch(&narrow, Sampler{Lanes: 8, MicroBatch: 2, Seed: 3, Buckets: []int{7}}, step, lane)
			rows = append(rows, firstTokens(&narrow)...)
		}
		if !slices.Equal(slices.Sorted(slices.Values(firstTokens(&wide))), slices.Sorted(slices.Values(rows))) {
			t.Errorf("step %d: %v in one lane, %v in eight", step, firstTokens(&wide), rows)
		}
	}
}

func TestBatchIsPaddedAndMasked(t *testing.T) {
	s := build(t, []Example{
		{Tokens: []int32{5, 6, 7}, Labels: []int32{Ignore, Ignore, 7}},
		{Tokens: []int32{8, 9}},
	})

	var b Batch
	s.Batch(&b, Sampler{Lanes: 1, MicroBatch: 3, Epochs: 1, Buckets: []int{2, 4, 8}}, 0, 0)
	if b.Rows != 2 || b.Len != 3 || b.Real != 2 {
		t.Fatalf("%d rows of %d, %d real; want 2 of 3, 2 real", b.Rows, b.Len, b.Real)
	}

	for _, tt := range []struct {
		name            string
		at              int
		tokens, labels  []int32
		mask            []int32
		predicted, real int
	}{
		{"pair", 0, []int32{5, 6, 7}, []int32{Ignore, Ignore, 7}, []int32{1, 1, 1}, 1, 1},
		{"text", 3, []int32{8, 9, 0}, []int32{8, 9, Ignore}, []int32{1, 1, 0}, 1, 1},
	} {
		if got := b.Tokens[tt.at : tt.at+3]; !slices.Equal(got, tt.tokens) {
			t.Errorf("%s: tokens %v, want %v", tt.name, got, tt.tokens)
		}
		if got := b.Labels[tt.at : tt.at+3]; !slices.Equal(got, tt.labels) {
			t.Errorf("%s: labels %v, want %v", tt.name, got, tt.labels)
		}
		if got := b.Mask[tt.at : tt.at+3]; !slices.Equal(got, tt.mask) {
			t.Errorf("%s: mask %v, want %v", tt.name, got, tt.mask)
		}
	}

	if b.Predicted() != 2 { // Tokens 7 and 9 are predicted. Token 8 has no token before it.
		t.Errorf("%d labels are predicted, want 2", b.Predicted())
	}
}

func TestLanesAreEmptyAfterTheLastEpoch(t *testing.T) {
	s := build(t, pairs(53))
	var b Batch
	p := Sampler{Lanes: 2, MicroBatch: 4, Epochs: 0.5, Buckets: []int{7}} // ends after 22 examples

	var real []int
	for step := range uint64(4) {
		for lane := range 2 {
			s.Batch(&b, p, step, lane)
			real = append(real, b.Real)
		}
	}
	if want := []int{4, 4, 4, 4, 3, 3, 0, 0}; !slices.Equal(real, want) {
		t.Errorf("real rows %v, want %v", real, want)
	}

	s.Batch(&b, p, 1<<50, 0)
	if b.Real != 0 || b.Predicted() != 0 {
		t.Errorf("long after the end %d rows are real", b.Real)
	}
}

func TestEvalBatchesHoldEveryValidationExampleOnce(t *testing.T) {
	s := build(t, pairs(53)) // 10 held out
	for _, tt := range []struct{ limit, want, batches int }{{0, 10, 4}, {7, 7, 3}, {100, 10, 4}} {
		p := Sampler{Lanes: 2, MicroBatch: 3, Buckets: []int{7}, EvalExamples: tt.limit}
		var b Batch
		var all []int32
		for j := range s.EvalBatches(p, 0) {
			s.EvalBatch(&b, p, 0, j)
			all = append(all, firstTokens(&b)...)
		}
		if s.EvalBatches(p, 0) != tt.batches || len(all) != tt.want {
			t.Errorf("eval_examples %d: %d examples in %d batches, want %d in %d",
				tt.limit, len(all), s.EvalBatches(p, 0), tt.want, tt.batches)
		}

		var want []int32
		for k := range tt.want {
			want = append(want, s.Validation(EvalOrder(k, 10)).Tokens[0])
		}
		slices.Sort(want)
		slices.Sort(all)
		if !slices.Equal(all, want) {
			t.Errorf("eval_examples %d: examples %v, want %v", tt.limit, all, want)
		}

		if len(slices.Compact(all)) != tt.want {
			t.Errorf("eval_examples %d: an example occurs twice", tt.limit)
		}
	}
}

func TestCheckRefuses(t *testing.T) {
	s := build(t, pairs(20))
	good := Sampler{Lanes: 8, MicroBatch: 2, Buckets: []int{4, 7}}
	if err := s.Check(good); err != nil {
		t.Fatal(err)
	}

	for _, tt := range []struct {
		want   string
		change func(*Sampler)
	}{
		{"lanes 0", func(p *Sampler) { p.Lanes = 0 }},
		{"micro_batch_size 0", func(p *Sampler) { p.MicroBatch = 0 }},
		{"length_buckets []", func(p *Sampler) { p.Buckets = nil }},
		{"ascending", func(p *Sampler) { p.Buckets = []int{7, 4} }},
		{"longest example has 7", func(p *Sampler) { p.Buckets = []int{4} }},
		{"num_epochs NaN", func(p *Sampler) { p.Epochs = math.NaN() }},
		{"eval_examples -1", func(p *Sampler) { p.EvalExamples = -1 }},
		{"mlm_probability 0.1: the shard's task is causal_lm", func(p *Sampler) { p.MLMProbability = 0.1 }},
		{"causal_lm, which has no classes", func(p *Sampler) { p.Balanced = true }},
		{"token_dropout 1", func(p *Sampler) { p.TokenDropout = 1 }},
		{"token_dropout -0.1", func(p *Sampler) { p.TokenDropout = -0.1 }},
		{"token_dropout NaN", func(p *Sampler) { p.TokenDropout = math.NaN() }},
		{"no token that can replace others", func(p *Sampler) { p.TokenDropout = 0.1 }},
	} {
		p := good
		tt.change(&p)
		if err := s.Check(p); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("err = %v; want %q", err, tt.want)
		}
	}
}

func TestCheckRefusesLongTargets(t *testing.T) {
	targets := samples()[3]
	s := buildAs(t, targets.info, targets.examples)
	err := s.Check(Sampler{Lanes: 1, MicroBatch: 1, Buckets: []int{7}, TargetLen: 3})
	if err == nil || !strings.Contains(err.Error(), "max_target_length 3: the longest target has 4 tokens") {
		t.Errorf("err = %v", err)
	}
}

// Dividing a step among the lanes allocates a little for each example, at step 0 as at step ten million.
func TestBatchAllocatesLittle(t *testing.T) {
	for _, tt := range samples() {
		s := buildAs(t, tt.info, tt.examples)
		p := Sampler{Lanes: 8, MicroBatch: 2, Buckets: []int{4, 7}, TargetLen: 5, Balanced: tt.info.Task == tasks.SeqCls}
		p.setMaskingOrDropout(tt.info, 0.1)
		if err := s.Check(p); err != nil {
			t.Fatal(err)
		}

		for _, step := range []uint64{0, 10_000_000} {
			var b Batch
			once := func() {
				for lane := range p.Lanes {
					s.Batch(&b, p, step, lane)
				}
				s.EvalBatch(&b, p, 0, 1)
				step++
			}

			for range 20 {
				once()
			}
			if n := testing.AllocsPerRun(100, once); n > 20*float64(p.Lanes*p.MicroBatch) {
				t.Errorf("%v: %v allocations per step at step %d", tt.info.Task, n, step)
			}
		}
	}
}
