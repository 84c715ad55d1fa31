package demo

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon"
	"carillon/internal/exportdir"
	"carillon/job"
	"carillon/run"
)

func TestTheDemoKeepsADirectoryThatIsNotItsRun(t *testing.T) {
	d := &demo{Options: Options{Out: t.TempDir()}, env: carillon.Env{Offline: true}}

	notes := filepath.Join(d.Out, "one", "notes.txt")
	if err := os.MkdirAll(filepath.Dir(notes), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(notes, []byte("mine"), 0o644); err != nil {
		t.Fatal(err)
	}

	// The base model is missing, so this ends when the directory has been prepared.
	recipe := carillon.NewRecipe(filepath.Join(d.Out, "missing"), carillon.Dataset{Path: notes})
	recipe.Name = "demo"
	if _, err := d.train(t.Context(), recipe, "one", 1, carillon.TrainOptions{}); err == nil {
		t.Fatal("a missing model was trained")
	}

	if _, err := os.Stat(notes); err != nil {
		t.Error(err)
	}
}

func TestTheDemoKeepsWhatWasAddedToItsRun(t *testing.T) {
	r := &run.Run{Dir: t.TempDir()}
	r.Job = "demo"
	spec := job.Spec{Tuning: job.Tuning{Method: "lora"}}

	write := func(names ...string) {
		for _, name := range names {
			if err := errors.Join(os.MkdirAll(filepath.Dir(r.Path(name)), 0o755), os.WriteFile(r.Path(name), nil, 0o644)); err != nil {
				t.Fatal(err)
			}
		}
	}

	write("run.json", "demo.yaml", "adapter/"+string(exportdir.Adapter), "store/HEAD", "gguf/model.gguf", "predictions.csv")
	if err := exportdir.Record(r.Path("adapter")); err != nil {
		t.Fatal(err)
	}

	write("adapter/mine.gguf")
	if err := remove(r, spec); err == nil || !strings.Contains(err.Error(), "mine.gguf") {
		t.Errorf("with a file in the adapter's directory: %v", err)
	}

	if err := errors.Join(os.Remove(r.Path("adapter/mine.gguf")), remove(r, spec)); err != nil {
		t.Fatal(err)
	}
	if left, _ := os.ReadDir(r.Dir); len(left) != 2 || left[0].Name() != "gguf" || left[1].Name() != "predictions.csv" {
		t.Errorf("%v is left, want gguf and predictions.csv", left)
	}
}
