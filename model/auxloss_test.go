package model

import (
	"encoding/json"
	"math"
	"os"
	"slices"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/job"
	"carillon/job/rng"
	"carillon/methods"
	"carillon/nn"
	"carillon/shard"
)

// klCase is a case of testdata/kl.py.
type klCase struct {
	Model, Method    string
	Weight, Loss, KL float64
	Gradients        map[string][2]float64 // each gradient's norm, and its dot product with klWave
}

func klWave(i int) float64 { return math.Sin(float64(i+1)) / 10 }

func klIDs(n, step int) (ids []int32) {
	for i := range n {
		ids = append(ids, int32(i*step%50+5))
	}
	return ids
}

func klCases(t *testing.T) (cases []klCase) {
	text, err := os.ReadFile("testdata/kl.json")
	if err != nil {
		t.Fatal(err)
	}

	if err := json.Unmarshal(text, &cases); err != nil {
		t.Fatal(err)
	}
	return cases
}

// start returns the case's tuned session, its batch, and its general text.
func (c klCase) start(t *testing.T, be *backend.Backend, change func(*task)) (s *Session, batch, text shard.Batch) {
	m := openModel(t, be, c.Model)
	task := ownTask(m.arch)
	change(&task)

	var method nn.Method = methods.Full{}
	if c.Method == "prompt" {
		method = methods.Prompt{N: 3, Init: "random"}
	}
	s = startTask(t, m, method, task)

	flat := s.Initial()
	if c.Method == "prompt" {
		clear(flat)
	}
	for k, p := range s.Params() {
		for i := range s.trainables.decls[k].Size() {
			flat[p.Offset+i] += float32(klWave(i))
		}
	}

	if err := s.Upload(flat); err != nil {
		t.Fatal(err)
	}

	if err := s.addTerms(Settings{Objective: job.Objective{KLWeight: c.Weight, KLTexts: 64}}); err != nil {
		t.Fatal(err)
	}

	// This call moves the base model to the device before it fails.
	if _, err := s.terms.texts(); err == nil {
		t.Fatal("texts were written without a tokenizer")
	}

	text = (&terms{base: s, shape: generalShape(32)}).generalText(klIDs(6, 11), klIDs(24, 13))
	s.terms.texts = func() ([]shard.Batch, error) { return []shard.Batch{text}, nil }

	batch = (&terms{base: s, shape: generalShape(12)}).generalText(klIDs(4, 7), klIDs(5, 3))
	copy(batch.Labels, slices.Repeat([]int32{shard.Ignore}, 4))
	return s, batch, text
}

// The gradient equals PyTorch's, and the reported loss excludes the KL term. The cases cover virtual tokens, a
// decoder, loss chunks, gradient buckets, packed rows and gradient checkpointing.
func TestKLTermEqualsPyTorch(t *testing.T) {
	for i, c := range klCases(t) {
		t.Run(c.Model, func(t *testing.T) {
			change := func(*task) {}
			if i == 0 {
				override(t, &logitsLimit, 7*256)
				override(t, &singleBucketLimit, 1)
				override(t, &bucketSize, 1)
				change = func(t *task) {
					t.reading.Separate = true
					t.recomputeFrom = job.AllLengths
				}
			}

			s, batch, _ := c.start(t, backendtest.Go(t), change)
			grad := make([]float32, s.Size())
			loss, err := s.Gradient(batch, rng.Key{}, grad)
			if err != nil || math.Abs(float64(loss)/c.Loss-1) > 1e-5 || len(s.Params()) != len(c.Gradients) {
				t.Fatalf("loss %v of %d tensors, %v; want %v of %d", loss, len(s.Params()), err, c.Loss, len(c.Gradients))
			}

			for k, p := range s.Params() {
				var square, dot float64
				for i, x := range grad[p.Offset:][:s.trainables.decls[k].Size()] {
					square += float64(x) * float64(x)
					dot += float64(x) * klWave(i)
				}

				want := c.Gradients[p.Name]
				difference := max(math.Abs(math.Sqrt(square)-want[0]), math.Abs(dot-want[1]))
				if difference > 2e-4*want[0]+1e-5 {
					t.Errorf("%s: the gradient has length %v and product %v, want %v", p.Name, math.Sqrt(square), dot, want)
				}
			}
		})
	}
}

func TestDriftEqualsPyTorch(t *testing.T) {
	c := klCases(t)[0]
	s, _, text := c.start(t, backendtest.Go(t), func(*task) {})

	const tokens = 29
	var states [2][]float32
	for i, of := range []*Session{s, s.terms.base} {
		all, err := of.HiddenStates(text)
		if err != nil {
			t.Fatal(err)
		}
		states[i] = slices.Repeat(all[:tokens*s.model.config.Width], 2) // more than driftTokens
	}

	d, err := s.DriftFrom(s.terms.base, states[0], states[1], slices.Repeat(text.Labels[1:1+tokens], 2))
	if err != nil || math.Abs(d.KL/(2*tokens)/c.KL-1) > 1e-4 {
		t.Errorf("the divergence is %v per token, %v; want %v", d.KL/(2*tokens), err, c.KL)
	}

	if want, _, err := s.Evaluate(text, nil); err != nil || math.Abs(d.Loss/2/float64(want)-1) > 1e-5 {
		t.Errorf("the loss is %v, want %v (%v)", d.Loss/2, want, err)
	}
}

func TestMemoryOfKLTermHasFrozenCopy(t *testing.T) {
	var facts [2]Facts
	for i := range facts {
		spec := Settings{
			Model:        job.Model{BaseModel: "testdata/gpt2"},
			Tokenization: job.Tokenization{SequenceLen: 8},
			Objective:    job.Objective{KLWeight: float64(i), KLTexts: 64},
			Tuning:       job.Tuning{Method: "full"},
			Batching:     job.Batching{MicroBatchSize: 1},
		}

		var err error
		if facts[i], err = Inspect(spec); err != nil {
			t.Fatal(err)
		}
	}

	without, with := facts[0].Memory, facts[1].Memory
	hasFrozenCopy := with.Frozen-without.Frozen == 4*int64(facts[0].Parameters)
	if !hasFrozenCopy || with.Activations <= without.Activations {
		t.Errorf("with the term %+v, without %+v; want a copy of %d parameters, and more activations", with, without, facts[0].Parameters)
	}
}
