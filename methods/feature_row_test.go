package methods_test

import (
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/model/feature"
)

// testFeature is the part of row.run that applies to method feature: it trains nothing in
// the model, and a classifier is fitted to the model's outputs.
func testFeature(t *testing.T, f family, be *backend.Backend) {
	spec := job.Spec{
		Model:     job.Model{BaseModel: f.dir()},
		Objective: job.Objective{TaskType: tasks.SeqCls, Labels: classes, Pooling: "mean"},
		Tuning:    job.Tuning{Method: "feature"},
		Batching:  job.Batching{Seed: 42},
	}

	m := load(t, be, f.dir())
	if _, err := m.NewSession(model.Settings{Method: "feature"}); err == nil ||
		!strings.Contains(err.Error(), "trains nothing") {
		t.Errorf("error %v, want one that says that nothing is trained", err)
	}

	f.task = tasks.SeqCls
	f.labels = classes
	data := f.examples(t, m.Config().Vocab)
	dir := t.TempDir()
	base, err := model.Inspect(model.Settings{Model: spec.Model, Batching: spec.Batching})
	if err != nil {
		t.Fatal(err)
	}

	fit := func(name string) (feature.Result, string) {
		cache := filepath.Join(dir, name, "cache")
		out := filepath.Join(dir, name, "out")
		r, err := feature.Train(t.Context(), be, feature.Job{
			Settings: model.SettingsOf(spec),
			Base:     base,
			Data:     data,
			Cache:    cache,
			Out:      out,
			Progress: func(string, int, int) {},
		})
		if err != nil {
			t.Fatal(err)
		}

		weights, err := os.ReadFile(filepath.Join(out, "feature.safetensors"))
		if err != nil {
			t.Fatal(err)
		}
		return r, string(weights)
	}

	first, weights := fit("one")
	if first.Speed == 0 || !(first.Loss < math.Log(3)) || first.Trainable%len(classes) != 0 {
		t.Errorf("%v vectors a second, loss %v, %d trained numbers", first.Speed, first.Loss, first.Trainable)
	}
	if r, cached := fit("one"); r.Speed != 0 || cached != weights {
		t.Errorf("from the cache: %v vectors a second, equal classifier: %v", r.Speed, cached == weights)
	}
	if r, other := fit("two"); r.Speed == 0 || other != weights {
		t.Errorf("in another directory: %v vectors a second, equal classifier: %v", r.Speed, other == weights)
	}

	if now, err := model.HashDir(f.dir(), model.Options{}); err != nil || now != hash(t, m) {
		t.Errorf("the base's hash was %x and is %x (%v)", hash(t, m), now, err)
	}
}
