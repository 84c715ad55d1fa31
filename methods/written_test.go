package methods_test

import (
	"encoding/hex"
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/checkpoint"
	"carillon/export"
	"carillon/internal/safetensors"
	"carillon/job"
	"carillon/model"
	"carillon/objstore"
	"carillon/train"
)

// checkExport exports the trained job in the format of the method's library, and compares
// the outputs after reading it back and after merging.
func (r row) checkExport(t *testing.T, s *model.Session, end train.State) {
	t.Helper()
	if err := s.Upload(end.W); err != nil {
		t.Fatal(err)
	}
	want := r.outputs(t, s)

	out := filepath.Join(t.TempDir(), "out")
	if _, err := export.FromStore(t.Context(), r.store(t, s, end), export.Job{ID: "j"}, out, ""); err != nil {
		t.Fatal(err)
	}
	if r.spec.ExportsFullModel() {
		compare(t, "read back", r.outputsOfDir(t, out), want, 0)
		return
	}

	info, tensors, err := export.Open(out)
	if err != nil {
		t.Fatal(err)
	}

	within := 0.0
	if r.variant.name == "prefix-projection" { // the export has the prefix, not its network
		within = logitsTolerance
	}
	compare(t, "read back", r.outputs(t, r.withAdapter(t, info.ForSession(), tensors)), want, within)
	r.checkMerge(t, out, want)
}

// outputsOfDir returns the outputs of the model in a directory.
func (r row) outputsOfDir(t *testing.T, dir string) []float32 {
	t.Helper()
	return r.outputs(t, start(t, load(t, r.backend, dir), model.Settings{Method: "full"}))
}

// checkMerge merges an adapter, or expects an error if the method cannot be merged.
func (r row) checkMerge(t *testing.T, adapter string, want []float32) {
	t.Helper()
	if m := job.MethodNamed(r.spec.Method); r.merges != (m.Merges || r.spec.ExportsFullModel()) {
		t.Errorf("job.Methods has Merges: %t for %s", m.Merges, m.Name)
	}

	out := filepath.Join(t.TempDir(), "merged")
	switch _, err := export.MergeScaled(out, r.dir(), adapter, 1, export.MergeOptions{}); {
	case r.merges && err != nil:
		t.Error(err)
	case r.merges:
		compare(t, "merged", r.outputsOfDir(t, out), want, logitsTolerance)
	case err == nil || !strings.Contains(err.Error(), "changes more than weights"):
		t.Errorf("merge: %v, want a reason why not", err)
	}
}

// withAdapter returns the base model with an adapter, whose tensors must be exactly the
// trainable ones.
func (r row) withAdapter(t *testing.T, spec model.Settings, tensors []safetensors.Tensor) *model.Session {
	t.Helper()
	s := start(t, r.model, spec)
	flat := make([]float32, s.Size())
	for _, p := range s.Params() {
		i := slices.IndexFunc(tensors, func(x safetensors.Tensor) bool { return x.Name == p.Name })
		if i < 0 {
			t.Fatalf("%s is not in the adapter", p.Name)
		}
		copy(flat[p.Offset:], tensors[i].Data)
	}

	if len(tensors) != len(s.Params()) {
		t.Errorf("%d tensors for %d trainables", len(tensors), len(s.Params()))
	}
	if err := s.Upload(flat); err != nil {
		t.Fatal(err)
	}
	return s
}

// store returns a store with the job's last checkpoint.
func (r row) store(t *testing.T, s *model.Session, end train.State) objstore.Store {
	t.Helper()
	spec, err := json.Marshal(r.spec)
	if err != nil {
		t.Fatal(err)
	}

	m := checkpoint.Manifest{Job: "j", Step: end.Step, Digest: hex.EncodeToString(end.Digest[:]), Updates: end.Updates, Spec: spec}
	m.Hashes = checkpoint.HashesOf(end.W, end.M, end.V)
	for _, p := range s.Params() {
		m.Params = append(m.Params, checkpoint.Param{Name: p.Name, Shape: p.Shape})
	}

	store := &objstore.Mem{}
	data := checkpoint.EncodeState(nil, end.W, end.M, end.V, end.Updates)
	sum, err := checkpoint.PutChunk(t.Context(), store, m.Job, m.Generation, m.Step, data)
	if err != nil {
		t.Fatal(err)
	}
	m.Size = int64(len(data))
	m.Chunks = []checkpoint.Chunk{{SHA256: sum, Size: m.Size}}

	head, err := checkpoint.Claim(t.Context(), store, m.Job, checkpoint.Head{Term: 1})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := checkpoint.Commit(t.Context(), store, head, m); err != nil {
		t.Fatal(err)
	}
	return store
}
