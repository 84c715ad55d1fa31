package system

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"carillon/backend/backendtest"
	"carillon/export/infertest"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/recipe"
)

// With nothing but a base model and data, a model learns which words are kind, and recognizes them in texts that it
// has not seen.
func TestDefaultsLearn(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	dir := t.TempDir()
	files := [2]strings.Builder{}
	for i, thing := range strings.Fields("soup room tea bus shop staff bed food door road") {
		for k, word := range strings.Fields("great awful lovely rude tasty dirty warm slow") {
			fmt.Fprintf(&files[i/5], "{\"text\": \"%s %s\", \"label\": %q}\n", word, thing, []string{"kind", "unkind"}[k%2])
		}
	}
	for i, name := range []string{"train.jsonl", "test.jsonl"} {
		write(t, filepath.Join(dir, name), files[i].String())
	}

	base := filepath.Join(dir, "base")
	if err := infertest.Make(backendtest.Go(t), base, strings.Replace(tiny, `"n_layer": 1`, `"n_layer": 2`, 1), 280, 1); err != nil {
		t.Fatal(err)
	}

	keys := fmt.Sprintf("base_model: %q\ndatasets: [{path: %q}]\ntest_datasets: [{path: %q}]\nmethod: lora\n",
		base, filepath.Join(dir, "train.jsonl"), filepath.Join(dir, "test.jsonl"))
	r := newRun(t, job.Spec{}, 2, "")
	parsed, err := recipe.Parse("recipe.yaml", fmt.Appendf(nil, "%snodes: 2\noutput_dir: %q\n", keys, r.Spec.OutputDir))
	if err != nil {
		t.Fatal(err)
	}
	r.recipe = &parsed

	res, _ := r.runToEnd(t)
	if guess := 0.69; *res.ValidationLoss > guess/2 {
		t.Errorf("the validation loss is %.3f after %d steps; guessing gives %.2f", *res.ValidationLoss, res.Steps, guess)
	}
}
