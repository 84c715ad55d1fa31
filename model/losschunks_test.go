package model

import (
	"math"
	"testing"

	"carillon/backend/backendtest"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/methods"
)

// Computing the logits in chunks changes neither the loss nor its gradient. That includes a shorter last chunk,
// and a head that is tied to the embeddings.
func TestLossInParts(t *testing.T) {
	for _, name := range []string{"gpt2", "llama", "t5", "bert-mlm"} {
		t.Run(name, func(t *testing.T) {
			var losses [2][2]float32
			var gradients [2][]float32
			for i := range gradients {
				m := openModel(t, backendtest.Go(t), name)
				if i == 1 {
					override(t, &logitsLimit, 7*m.config.Vocab)
				}

				s := startSession(t, m, methods.Full{})
				in := openFixture(t, name+"/base").batch()
				gradients[i] = make([]float32, s.Size())
				var err error
				if losses[i][0], err = s.Gradient(in, rng.Key{}, gradients[i]); err != nil {
					t.Fatal(err)
				}
				if losses[i][1], _, err = s.Evaluate(in, nil); err != nil {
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

// distance returns the norm of a-b, relative to the norm of b.
func distance(a, b []float32) float64 {
	var difference, norm float64
	for i := range b {
		difference += math.Pow(float64(a[i]-b[i]), 2)
		norm += math.Pow(float64(b[i]), 2)
	}
	return math.Sqrt(difference / norm)
}

// Log-probabilities and their weighted gradient do not depend on the chunks, even with virtual tokens.
func TestRowOutputsInParts(t *testing.T) {
	in := openFixture(t, "base").batch()
	run := func(limit int) []float32 {
		override(t, &logitsLimit, limit)
		s := startTask(t, openModel(t, backendtest.Go(t), "gpt2"), methods.Prompt{N: 3, Init: "random"}, task{name: tasks.DPO})
		b, outputs, err := s.StartRows(in, rng.Key{}, nil)
		check(t, err)
		defer b.Close()

		check(t, b.SetWeights(outputs, 1))
		gradient := make([]float32, s.Size())
		_, err = b.Next(addInto(gradient))
		check(t, err)
		return append(gradient, outputs...)
	}

	whole := run(1 << 25)
	parts := run(256 * 13)
	if furthest(parts, whole) > 1e-5*largest(whole) {
		t.Errorf("in parts they are off by %v of %v", furthest(parts, whole), largest(whole))
	}
}
