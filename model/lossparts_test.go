package model

import (
	"math"
	"testing"

	"carillon/internal/testing/backendtest"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/methods"
	"carillon/shard"
)

// The loss and its gradient are the same if the logits are computed for some tokens after the others,
// also where the last part is shorter, and where the head's weights are the embeddings.
func TestLossInParts(t *testing.T) {
	for _, name := range []string{"gpt2", "llama", "t5", "bert-mlm"} {
		t.Run(name, func(t *testing.T) {
			var losses [2][2]float32
			var gradients [2][]float32
			for i := range gradients {
				m := openModel(t, backendtest.Go(t), name)
				if i == 1 {
					defer func(before int) { logitsLimit = before }(logitsLimit)
					logitsLimit = 7 * m.config.Vocab
				}
				s := startSession(t, m, methods.Full{})
				in := openFixture(t, name+"/base").batch()
				gradients[i] = make([]float32, s.Size())
				var err error
				if losses[i][0], err = s.Gradient(in, rng.Key{}, gradients[i]); err != nil {
					t.Fatal(err)
				}
				if losses[i][1], _, err = s.Evaluate(in); err != nil {
					t.Fatal(err)
				}
			}
			for k, want := range losses[0] {
				if got := losses[1][k]; math.Abs(float64(got/want-1)) > 1e-6 {
					t.Errorf("the loss is %v, want %v", got, want)
				}
			}
			if d := distance(gradients[1], gradients[0]); d > 1e-6 {
				t.Errorf("the gradient differs by %.1g of its norm", d)
			}
		})
	}
}

// distance returns the norm of a-b as a part of b's.
func distance(a, b []float32) float64 {
	var difference, norm float64
	for i := range b {
		difference += math.Pow(float64(a[i]-b[i]), 2)
		norm += math.Pow(float64(b[i]), 2)
	}
	return math.Sqrt(difference / norm)
}

// Log-probabilities and their weighted gradient do not depend on the parts, also after virtual tokens.
func TestRowOutputsInParts(t *testing.T) {
	defer func(old int) { logitsLimit = old }(logitsLimit)
	in := openFixture(t, "base").batch()
	run := func(limit int) []float32 {
		logitsLimit = limit
		s := startTask(t, openModel(t, backendtest.Go(t), "gpt2"), methods.Prompt{N: 3, Init: "random"}, task{name: tasks.DPO})
		b, outputs, err := s.StartRows([]shard.Batch{in}, rng.Key{}, nil)
		check(t, err)
		defer b.Close()
		check(t, b.SetWeights(outputs))
		gradient := make([]float32, s.Size())
		_, err = b.Next(addInto(gradient))
		check(t, err)
		return append(gradient, outputs[0]...)
	}
	if whole, parts := run(1<<25), run(256*13); furthest(parts, whole) > 1e-5*largest(whole) {
		t.Errorf("in parts they are off by %v of %v", furthest(parts, whole), largest(whole))
	}
}
