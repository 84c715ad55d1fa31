package predict_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/export/infertest"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/predict"
	"carillon/run"
)

var env = run.Env{Backend: backend.Go, Offline: true}

func must[T any](x T, err error) T {
	if err != nil {
		panic(err)
	}
	return x
}

// open opens a random language model, or with labels a classifier on it that always answers the first.
func open(t *testing.T, labels ...string) *predict.Model {
	dir := t.TempDir()
	be := backendtest.Go(t)
	must(0, infertest.Base(be, dir))
	if labels != nil {
		base := dir
		spec := must(recipe.New(base, job.Dataset{}).With("task_type=seq_cls", "labels="+strings.Join(labels, ","))).Spec()
		dir = filepath.Join(t.TempDir(), "adapter")
		must(0, infertest.Classifier(be, base, dir, spec))
	}
	m := must(predict.Open(t.Context(), env, dir))
	t.Cleanup(func() { m.Close() })
	return m
}

func file(t *testing.T, name, text string) string {
	path := filepath.Join(t.TempDir(), name)
	must(0, os.WriteFile(path, []byte(text), 0o644))
	return path
}

func TestEachModelOfALibraryHashesItsOwnBase(t *testing.T) {
	library := predict.NewLibrary(env, 0)
	defer library.Close()

	other := t.TempDir()
	must(0, infertest.BaseWithSeed(backendtest.Go(t), other, 2))
	must(library.Open(t.Context(), predict.NamedModel{Path: other}))

	alone := open(t, "a", "b")
	want := must(alone.BaseSHA256())
	m := must(library.Open(t.Context(), predict.NamedModel{Path: alone.Dir}))
	for range 20 {
		if got := must(m.BaseSHA256()); got == "" || got != want {
			t.Fatalf("got the hash %q; want %q", got, want)
		}
	}
}
