package methods_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"carillon/allreduce"
	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/checkpoint"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/shard"
	"carillon/train"
)

// Every method in every model that supports it: the initial outputs are the base model's
// (where they should be), only the method's parameters are trained, the gradient equals
// the reference, the loss falls, a job resumed from a checkpoint and a job on three nodes
// end in the same bits as one node, export and import give the same bits, merging works
// where it is supported, and the base model does not change.
func TestEveryMethodInEveryFamily_Race(t *testing.T) {
	all := testtool.WithLongTests() && !testtool.Raced // Otherwise, only the main rows are tested.
	for _, f := range families {
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			f.runVariants(t, backendtest.Go(t), func(v variant) bool { return all || f.isMain(v) })
			if all || f.name == "gpt2" {
				t.Run("feature", func(t *testing.T) { testFeature(t, f, backendtest.Go(t)) })
			}
		})
	}
}

// isMain selects the rows for costly checks: each method in one family, and one method in each.
func (f family) isMain(v variant) bool { return f.name == "gpt2" || f.one == v.name }

// allOnXLA is an environment variable: 1 tests one method in every model on XLA too, which
// compiles for some seconds a row, and trains every row on three nodes. By default only the
// models in graphs run on XLA.
const allOnXLA = "CARILLON_FIXTURES_XLA"

// On XLA the checks of files (export and merge) are left out.
func TestEveryFamily_XLA(t *testing.T) {
	for _, f := range families {
		if !slices.Contains(graphs, f.name) && os.Getenv(allOnXLA) == "" {
			continue
		}
		t.Run(f.name, func(t *testing.T) {
			f.runVariants(t, backendtest.XLA(t), func(v variant) bool { return f.one == v.name })
		})
	}
}

// graphs has one model of each package that builds a graph.
var graphs = []string{"gpt2", "bert-cls", "t5", "llama"}

// row is a variant in a family.
type row struct {
	family
	variant
	backend *backend.Backend
	spec    job.Spec
	model   *model.Model
	data    *shard.Set
	in      shard.Batch // the fixtures' batch
	base    []float32   // the base model's outputs for in
}

// runVariants tests the wanted variants in a family.
func (f family) runVariants(t *testing.T, be *backend.Backend, wanted func(variant) bool) {
	r := row{family: f, backend: be, model: load(t, be, f.dir()), in: openBatch(t, f.name)}
	r.data = f.examples(t, r.model.Config().Vocab)
	r.base = r.baseOutputs(t)

	for _, v := range variants {
		if wanted(v) {
			t.Run(v.name, func(t *testing.T) {
				r.variant = v
				r.spec = r.job()
				r.run(t)
			})
		}
	}
}

func (r row) run(t *testing.T) {
	if reason := r.refused[r.family.name]; reason != "" {
		if _, err := r.model.NewSession(model.SettingsOf(r.spec)); err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("error %v, want one that says %q", err, reason)
		}
		return
	}

	s := start(t, r.model, model.SettingsOf(r.spec))
	first := r.outputs(t, s)
	r.checkStart(t, first)
	r.checkNames(t, s)
	r.checkGradient(t, s)

	end := r.checkTraining(t, s)
	if !r.compiles() {
		r.checkExport(t, s, end)
	}
	r.checkBase(t, s, first)
}

// compiles reports whether the backend takes seconds to compile a program. Then a row
// uses only one: the gradient of the fixtures' batch.
func (r row) compiles() bool { return r.backend.Kind() != backend.Go }

func load(t *testing.T, be *backend.Backend, dir string) *model.Model {
	t.Helper()
	m, err := model.Load(be, dir, model.Options{})
	if err != nil {
		t.Fatal(err)
	}
	hash(t, m) // Hash the files now, before anything can change them.

	t.Cleanup(func() {
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	})
	return m
}

// hash returns the base hash that the model had when it was loaded.
func hash(t *testing.T, m *model.Model) [32]byte {
	t.Helper()
	sum, err := m.Hash()
	if err != nil {
		t.Fatal(err)
	}
	return sum
}

func start(t *testing.T, m *model.Model, settings model.Settings) *model.Session {
	t.Helper()
	s, err := m.NewSession(settings)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// outputs returns a session's outputs for the fixtures' batch: logits, or those of a
// classifier's head; if r.compiles, the loss of each example.
func (r row) outputs(t *testing.T, s *model.Session) (got []float32) {
	t.Helper()
	var err error
	switch {
	case r.compiles():
		return losses(t, s, r.in)
	case s.Task() == tasks.SeqCls:
		_, got, err = s.Evaluate(r.in, nil)
	default:
		got, err = s.Logits(r.in)
	}
	if err != nil {
		t.Fatal(err)
	}
	return got
}

// baseOutputs returns the base model's outputs; if r.compiles, those in the fixtures.
func (r row) baseOutputs(t *testing.T) []float32 {
	t.Helper()
	if r.compiles() {
		return readCase(t, r.family.name, "base").Losses
	}
	return r.outputs(t, start(t, r.model, model.Settings{Method: "full"}))
}

// compare checks that two outputs differ by at most within, as a fraction of the largest.
func compare(t *testing.T, what string, got, want []float32, within float64) {
	t.Helper()
	if d := furthest(got, want) / largest(want); d > within {
		t.Errorf("%s, the model is off by %.2g of the largest output, want at most %g", what, d, within)
	}
}

// checkStart checks how far the untrained method is from the base model.
func (r row) checkStart(t *testing.T, initial []float32) {
	t.Helper()
	d := furthest(initial, r.base) / largest(r.base)
	ok := false
	switch r.starts {
	case identical:
		// A row that compiles is compared with the fixtures, whose numbers are rounded.
		ok = d == 0 || (r.compiles() && d <= logitsTolerance)
	case rounded:
		ok = d <= logitsTolerance
	case near:
		ok = d > 0 && d < 0.05
	case different:
		ok = d > 0.01
	}

	if !ok {
		t.Errorf("the initial outputs differ from the base model's by %.2g of the largest", d)
	}
}

// headKeys matches the keys of a classifier's head in all libraries.
var headKeys = regexp.MustCompile(`^(base_model\.(model\.)?)?(pre_)?classifier\.`)

// checkNames checks that only the method's parameters and a head are trained.
func (r row) checkNames(t *testing.T, s *model.Session) {
	t.Helper()
	named := regexp.MustCompile(r.trains)
	for _, p := range s.Params() {
		if !named.MatchString(p.Name) && !(r.task == tasks.SeqCls && headKeys.MatchString(p.Name)) {
			t.Errorf("%s is trained", p.Name)
		}
	}

	if all := r.model.Config().Parameters; (s.Size() == all) != (r.variant.name == "full") {
		t.Errorf("%d numbers of %d are trained", s.Size(), all)
	}
}

// checkGradient compares the gradient with the fixtures, or without a case with
// finite differences of the loss.
func (r row) checkGradient(t *testing.T, s *model.Session) {
	t.Helper()
	if name := r.caseName(); name != "" {
		readCase(t, r.family.name, name).checkGradient(t, s, r.in)
		return
	}
	checkDifferences(t, s, r.in, regexp.MustCompile(r.differs).MatchString)
}

// checkTraining trains the row's job on one node, resumes it half-way in a new session, and
// returns the last state. A main row is resumed from a job on three nodes.
func (r row) checkTraining(t *testing.T, s *model.Session) train.State {
	t.Helper()
	w := s.Initial()
	begin := train.State{W: w, M: make([]float32, len(w)), V: make([]float32, len(w))}
	begin.Digest = checkpoint.InitialDigest([32]byte{}, [32]byte{}, r.data.Hash(), w)

	one := trainOn(t, r.spec, r.data, begin, s)
	first := one
	if r.family.isMain(r.variant) || os.Getenv(allOnXLA) != "" {
		first = trainOn(t, r.spec, r.data, begin, r.nodes(t, s, 3)...)
	}
	resumed := trainOn(t, r.spec, r.data, first.saved[steps/2], r.nodes(t, s, 1)...)
	if t.Failed() {
		t.FailNow()
	}

	first.checkSame(t, one)
	resumed.checkSame(t, one)

	before := one.records[0].Counters[allreduce.Loss]
	after := one.records[steps-1].Counters[allreduce.Loss]
	if after >= before {
		t.Errorf("the loss went from %v to %v", before, after)
	}

	end := one.saved[steps]
	checkMoved(t, s, w, end.W)
	return end
}

// nodes returns sessions for n nodes. If r.compiles they share one: all nodes have the
// same parameters whenever one of them computes.
func (r row) nodes(t *testing.T, s *model.Session, n int) []*model.Session {
	t.Helper()
	if r.compiles() {
		return slices.Repeat([]*model.Session{s}, n)
	}

	all := make([]*model.Session, n)
	for i := range all {
		all[i] = start(t, r.model, model.SettingsOf(r.spec))
	}
	return all
}

// withoutGradient matches the keys of parameters whose gradient is zero: softmax ignores
// a bias that is added to all keys.
var withoutGradient = regexp.MustCompile(`\.(key|k_lin)\.bias$`)

// checkMoved checks that training has changed every trainable tensor.
func checkMoved(t *testing.T, s *model.Session, from, to []float32) {
	t.Helper()
	for _, p := range s.Params() {
		n := size(p.Shape)
		if slices.Equal(from[p.Offset:][:n], to[p.Offset:][:n]) && !withoutGradient.MatchString(p.Name) {
			t.Errorf("training has not changed %s", p.Name)
		}
	}
}

// checkBase checks that the base model has not changed, on the device and on disk.
func (r row) checkBase(t *testing.T, s *model.Session, initial []float32) {
	t.Helper()
	if err := s.Upload(s.Initial()); err != nil {
		t.Fatal(err)
	}
	compare(t, "with its initial values again", r.outputs(t, s), initial, 0)
	if now, err := model.HashDir(r.dir(), model.Options{}); err != nil || now != hash(t, r.model) {
		t.Errorf("the base's hash was %x and is %x (%v)", hash(t, r.model), now, err)
	}
}

// examples returns a shard with eight examples for the family's task.
func (f family) examples(t *testing.T, vocab int) *shard.Set {
	t.Helper()
	task := f.task
	if err := task.Check(); err != nil {
		t.Fatal(err)
	}

	examples := make([]shard.Example, 8)
	for i := range examples {
		examples[i] = exampleOf(task, int32(i))
	}

	path := filepath.Join(t.TempDir(), "data.shard")
	if _, err := shard.Build(path, shard.Info{Task: task, Vocab: vocab, Classes: len(f.labels), Blank: -1}, examples); err != nil {
		t.Fatal(err)
	}

	data, err := shard.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { data.Close() })
	return data
}

func exampleOf(task tasks.Task, i int32) (e shard.Example) {
	for j := range 4 + i%5 {
		e.Tokens = append(e.Tokens, 3+(i*37+j*11)%200)
	}
	switch task {
	case tasks.SeqCls:
		e.Labels = []int32{i % 3}
	case tasks.Seq2SeqLM:
		e.Labels = []int32{7 + i, 9, 11 + i%4, 1}
	}
	return e
}
