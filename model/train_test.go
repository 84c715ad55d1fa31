package model

import (
	"math"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/methods"
	"carillon/shard"
	"carillon/train/optim"
)

// checkFinal compares weights after five steps.
func checkFinal(t *testing.T, s *Session, w []float32, want fixture) {
	t.Helper()
	for _, p := range s.Params() {
		ref := want.floats("final/" + p.Name)
		got := want.withoutNoise(p.Name, w[p.Offset:][:len(ref)], ref)
		if d := furthest(got, ref); d > finalTolerance {
			t.Errorf("%s is off by %.2g after five steps", p.Name, d)
		}
	}
}

// trainFive trains the fixture's five steps on a batch, and returns the weights.
func trainFive(t *testing.T, s *Session, in shard.Batch, want fixture) []float32 {
	t.Helper()
	tokens := want.facts.Tokens
	w := want.initial(s)
	g := make([]float32, s.Size())
	m := make([]float32, s.Size())
	v := make([]float32, s.Size())
	adam := optim.AdamW{
		Beta1:       0.9,
		Beta2:       0.999,
		Epsilon:     1e-8,
		WeightDecay: 0.01,
		Groups:      []optim.ParamGroup{{From: 0, To: s.Size(), Decay: true}},
	}

	near := func(what string, got, ref, tolerance float64) {
		if math.Abs(got-ref) > tolerance*ref {
			t.Errorf("%s %v, want %v", what, got, ref)
		}
	}

	facts := want.facts.Train
	for step, lr := range facts.LR {
		if err := s.Upload(w); err != nil {
			t.Fatal(err)
		}
		loss, err := s.Gradient(in, rng.Key{}, g)
		if err != nil {
			t.Fatal(err)
		}
		near("loss", float64(loss)/float64(tokens), facts.Loss[step], stepLossTolerance)

		mean := optim.NewMean(len(g), tokens)
		mean.Divide(0, g)
		norm := math.Sqrt(mean.Squares())
		near("gradient norm", norm, facts.GradNorm[step], normTolerance)
		adam.Updater(w, m, v, uint64(step), lr, optim.ClipFactor(norm, 1))(0, g)
	}

	if err := s.Upload(w); err != nil {
		t.Fatal(err)
	}
	loss, _, err := s.Loss(in, nil)
	if err != nil {
		t.Fatal(err)
	}
	near("loss after the last step", float64(loss)/float64(tokens), facts.LossAfter, stepLossTolerance)
	return w
}

// The same input gives the same bits again, also in concurrent calls.
func TestGradientsRepeatBitForBit_XLA_Race(t *testing.T) {
	backendtest.Each(t, func(t *testing.T, be *backend.Backend) {
		method := loraOf(job.LoRA{R: 4, LoraAlpha: 8, LoraDropout: 0.3, TargetModules: []string{"c_attn"}})
		in := openFixture(t, "base").batch()
		key := rng.NewKey(1, rng.ForDropout, 2, 3)
		s := startSession(t, openModel(t, be, "gpt2"), method)
		if err := s.Upload(openFixture(t, "lora").initial(s)); err != nil {
			t.Fatal(err)
		}

		run := func(key rng.Key) (string, error) {
			grad := make([]float32, s.Size())
			loss, err := s.Gradient(in, key, grad)
			return bits(append(grad, loss)), err
		}

		want, err := run(key)
		if err != nil {
			t.Fatal(err)
		}
		checkConcurrently(t, func() (string, error) { return run(key) }, want)
		if other, _ := run(rng.NewKey(1, rng.ForDropout, 2, 4)); other == want {
			t.Error("another dropout key gives the same gradient")
		}

		loss, _, err := s.Loss(in, nil)
		if err != nil || math.Abs(float64(loss)-162.679270) > 1e-3 {
			t.Errorf("loss without dropout %v, %v; want 162.679", loss, err)
		}
	})
}

// checkConcurrently makes several calls at once, which must all return want.
func checkConcurrently(t *testing.T, call func() (string, error), want string) {
	t.Helper()
	got := make(chan string)
	for range 4 {
		go func() {
			x, err := call()
			if err != nil {
				x = err.Error()
			}
			got <- x
		}()
	}

	for range 4 {
		if x := testtool.Receive(t, got); x != want {
			t.Error("a concurrent call gave other bits")
		}
	}
}

func bits(x []float32) string {
	var b strings.Builder
	for _, v := range x {
		w := math.Float32bits(v)
		b.Write([]byte{byte(w), byte(w >> 8), byte(w >> 16), byte(w >> 24)})
	}
	return b.String()
}

func TestFingerprintRepeatsAndLeavesNoTrace_Race(t *testing.T) {
	be := backendtest.Go(t)
	s := startSession(t, openModel(t, be, "gpt2"), loraCase)
	a, err := s.fingerprint(2, []int{16}, 0, 7, 1)
	if err != nil {
		t.Fatal(err)
	}
	if b, err := startSession(t, openModel(t, be, "gpt2"), loraCase).fingerprint(2, []int{16}, 0, 7, 1); err != nil || b != a {
		t.Errorf("the same seed gives fingerprints %x and %x, %v", a, b, err)
	}
	if b, err := s.fingerprint(2, []int{16}, 0, 8, 1); err != nil || b == a {
		t.Errorf("another seed gives the same fingerprint, %v", err)
	}

	flat := s.Initial()
	for _, p := range s.Params() {
		got, err := s.ReadBack(p.Name)
		if err != nil || furthest(got, flat[p.Offset:][:len(got)]) != 0 {
			t.Errorf("Fingerprint has changed %s, %v", p.Name, err)
		}
	}
}

// Noise on the embeddings changes the training loss, depending on the random key. It does not change Loss.
func TestNoiseChangesOnlyGradients(t *testing.T) {
	m := openModel(t, backendtest.Go(t), "gpt2")
	in := openFixture(t, "base").batch()
	plain := startSession(t, m, loraCase)
	noisy := startTask(t, m, loraCase, task{name: tasks.CausalLM, noise: 5})

	losses := func(s *Session, key rng.Key) (training, evaluated float32) {
		training, err := s.Gradient(in, key, make([]float32, s.Size()))
		if err != nil {
			t.Fatal(err)
		}
		if evaluated, _, err = s.Loss(in, nil); err != nil {
			t.Fatal(err)
		}
		return training, evaluated
	}

	want, _ := losses(plain, rng.Key{1, 2})
	first, evaluated := losses(noisy, rng.Key{1, 2})
	second, _ := losses(noisy, rng.Key{1, 3})
	again, _ := losses(noisy, rng.Key{1, 2})
	if evaluated != want || first == want || first == second || first != again {
		t.Errorf("loss without noise %v; with noise: evaluated %v, in training %v, %v and %v", want, evaluated, first, second, again)
	}
}

// The program without a backward pass gives the same loss as the gradient's.
func TestEvaluateGivesTheLoss(t *testing.T) {
	s := startSession(t, openModel(t, backendtest.Go(t), "gpt2"), methods.Full{})
	in := openFixture(t, "base").batch()
	want, _, err := s.Loss(in, nil)
	if err != nil {
		t.Fatal(err)
	}

	got, outputs, err := s.Evaluate(in, nil)
	if err != nil || outputs != nil || math.Abs(float64(got-want)) > 1e-5*float64(want) {
		t.Errorf("%v: loss %v with %d outputs, want %v", err, got, len(outputs), want)
	}
}
