package model

import (
	"cmp"
	"math"
	"os"
	"slices"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/nn"
	"carillon/shard"
)

// Tolerances of the fixtures' README: about ten times the error of PyTorch in float32
// against the float64 reference.
const (
	logitsTolerance   = 2e-5 // relative to the largest logit
	lossTolerance     = 2e-6 // relative to the loss
	exampleTolerance  = 1e-5 // relative to an example's loss
	gradientTolerance = 3e-5 // relative to the case's largest gradient
	tensorTolerance   = 1e-4 // relative to the tensor's own largest gradient
	stepLossTolerance = 1e-5 // relative to the loss
	normTolerance     = 2e-5 // relative to the norm
	finalTolerance    = 4e-4 // absolute

	maxToleranceScale = 3 // tensorTolerance grows up to this factor in a case where PyTorch's error is larger
)

// allOnXLA names an environment variable. If it is set, every case also runs on XLA, which takes a few seconds
// per case to compile. By default all cases run on the Go backend, and two on XLA. TestEveryFamily_XLA in
// package methods covers each family.
const allOnXLA = "CARILLON_FIXTURES_XLA"

// refCase is a case of the fixtures: testdata/cases/<model>/<name>, of the model in
// testdata/<model>.
type refCase struct {
	model, name string
	spec        Settings // the method; the task is the base model's own
	xla         bool     // whether the case also runs on XLA
	dir         string   // the model's directory in testdata, if it differs from model
}

func newCase(model, name string, tuning job.Tuning) refCase {
	return refCase{model: model, name: name, spec: Settings{Tuning: tuning}}
}

// full returns a case of method full; name "base" has only the base model's outputs.
func full(model, name string) refCase {
	return newCase(model, name, job.Tuning{Method: "full"})
}

// longOnXLA makes a test a long one if it compiles a family other than GPT-2, which takes XLA several seconds.
func longOnXLA(t *testing.T, be *backend.Backend, model string) {
	t.Helper()
	if be.Kind() != backend.Go && model != "gpt2" && os.Getenv(allOnXLA) == "" {
		testtool.Long(t)
	}
}

// onXLA makes the case run on both backends.
func (c refCase) onXLA() refCase {
	c.xla = true
	return c
}

// from runs the case on another directory with the same model.
func (c refCase) from(dir string) refCase {
	c.dir = dir
	return c
}

// cases returns all cases.
func cases() []refCase {
	return slices.Concat(gptCases, loraCases, softCases, bertCases, llamaCases, t5Cases)
}

var gptCases = []refCase{
	full("gpt2", "base"), full("gpt2", "full"), full("gpt2", "base").from("gpt2-bare"),
	full("gpt2", "base").from("gpt2-sharded"), full("gpt2-cls", "base"),
}

// Every number of a case equals that of transformers, PEFT or adapters.
func TestFixturesMatchTheReference_XLA(t *testing.T) {
	trained := map[string]bool{} // by the case's name
	for _, c := range cases() {
		// Five steps check the optimizer. Each family's gradient is checked without them.
		steps := !trained[c.name] || c.xla || os.Getenv(allOnXLA) != ""
		trained[c.name] = true

		t.Run(cmp.Or(c.dir, c.model)+"/"+c.name, func(t *testing.T) {
			if !c.xla && os.Getenv(allOnXLA) == "" {
				c.check(t, backendtest.Go(t), steps)
				return
			}
			backendtest.Each(t, func(t *testing.T, be *backend.Backend) { c.check(t, be, steps) })
		})
	}
}

func (c refCase) check(t *testing.T, be *backend.Backend, steps bool) {
	want := openFixture(t, c.model+"/"+c.name)
	s := c.start(t, openModel(t, be, cmp.Or(c.dir, c.model)), want)
	in := want.batch()

	if want.has("logits") {
		checkOutputs(t, s, in, want)
	}
	if want.facts.Losses != nil {
		checkLosses(t, s, in, want)
	}
	if want.has("grad/" + s.Params()[0].Name) {
		checkGradient(t, s, in, want)
	}
	if steps && want.facts.Train.LR != nil {
		checkFinal(t, s, trainFive(t, s, in, want), want)
	}
}

// start puts the case's method into a model, with the case's initial trainable
// parameters.
func (c refCase) start(t *testing.T, m *Model, want fixture) *Session {
	t.Helper()
	s, err := m.NewSession(c.spec)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})

	if err := s.Upload(want.initial(s)); err != nil {
		t.Fatal(err)
	}
	return s
}

// checkOutputs compares logits, or a classifier's outputs. Like the fixtures it leaves
// out the logits of padding.
func checkOutputs(t *testing.T, s *Session, in shard.Batch, want fixture) {
	t.Helper()
	var got []float32
	var err error
	ref := want.floats("logits")
	if s.task.outputs > 0 {
		_, got, err = s.Evaluate(in, nil)
	} else {
		got, err = s.Logits(in)
	}
	if err != nil {
		t.Fatal(err)
	}

	if s.task.name == tasks.CausalLM || s.task.name == tasks.MaskedLM {
		hidePadding(got, in, s.model.config.Vocab)
	}
	if d := furthest(sampled(got, ref), ref) / largest(ref); d > logitsTolerance {
		t.Errorf("logits differ by %.2g of the largest, want at most %g", d, logitsTolerance)
	}
}

// hidePadding sets the logits [Rows, P+Len, vocab] of padding to zero; P is the number of
// virtual tokens.
func hidePadding(logits []float32, in shard.Batch, vocab int) {
	row := len(logits) / in.Rows
	for i, m := range in.Mask {
		if m == 0 {
			end := (i/in.Len+1)*row - (in.Len-1-i%in.Len)*vocab
			clear(logits[end-vocab : end])
		}
	}
}

// checkLosses compares the loss of each example, in a batch where only that example has labels.
func checkLosses(t *testing.T, s *Session, in shard.Batch, want fixture) {
	t.Helper()
	for r, ref := range want.facts.Losses {
		loss, _, err := s.Loss(onlyRow(in, r), nil)
		if err != nil || math.Abs(float64(loss)-ref) > exampleTolerance*ref {
			t.Errorf("example %d: loss %v (%v), want %v", r, loss, err, ref)
		}
	}
}

// onlyRow returns the batch with the labels of row r only.
func onlyRow(in shard.Batch, r int) shard.Batch {
	for _, labels := range []*[]int32{&in.Labels, &in.Targets} {
		if *labels == nil {
			continue
		}
		width := len(*labels) / in.Rows
		one := slices.Repeat([]int32{nn.IgnoreIndex}, len(*labels))
		copy(one[r*width:(r+1)*width], (*labels)[r*width:])
		*labels = one
	}
	return in
}

// checkGradient compares the loss of a batch, and its gradient, tensor by tensor.
func checkGradient(t *testing.T, s *Session, in shard.Batch, want fixture) {
	t.Helper()
	grad := make([]float32, s.Size())
	loss, err := s.Gradient(in, rng.Key{}, grad)
	if err != nil {
		t.Fatal(err)
	}
	if d := math.Abs(float64(loss)-want.facts.LossSum) / want.facts.LossSum; d > lossTolerance {
		t.Errorf("loss sum %v, want %v (off by %.2g)", loss, want.facts.LossSum, d)
	}

	top := 0.0
	for _, p := range s.Params() {
		top = max(top, largest(want.floats("grad/"+p.Name)))
	}

	// In a few cases, PyTorch's own error exceeds a tenth of the tolerance.
	toleranceScale := min(max(1, 10*want.facts.Float32.Grad.MaxRel/gradientTolerance), maxToleranceScale)

	for i, p := range s.Params() {
		ref := want.floats("grad/" + p.Name)
		got := want.withoutNoise(p.Name, sampled(grad[p.Offset:][:s.trainables.decls[i].Size()], ref), ref)
		d := furthest(got, ref)
		offForTensor := d > toleranceScale*tensorTolerance*largest(ref) && !want.isZero(p.Name)
		if d > gradientTolerance*top || offForTensor {
			t.Errorf("gradient of %s is off by %.2g: %.2g of the case's largest, %.2g of its own", p.Name, d, d/top, d/largest(ref))
		}
	}

	if n := want.count("grad/"); n != len(s.Params()) {
		t.Errorf("%d trainables, the fixture has %d", len(s.Params()), n)
	}
}

// withoutNoise returns got with the reference's values where the exact gradient is zero.
func (f fixture) withoutNoise(name string, got, ref []float32) []float32 {
	got = slices.Clone(got)
	for _, noise := range f.facts.Noise[name] {
		copy(got[noise[0]:noise[1]], ref[noise[0]:noise[1]])
	}
	return got
}

// isZero reports whether a tensor's gradient is negligible beside the others.
func (f fixture) isZero(name string) bool { return slices.Contains(f.facts.Zero, name) }

// count returns the number of tensors whose names have a prefix.
func (f fixture) count(prefix string) (n int) {
	for name := range f.tensors {
		if strings.HasPrefix(name, prefix) {
			n++
		}
	}
	return n
}
