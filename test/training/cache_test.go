package training

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"carillon"
	"carillon/internal/testtool"
	"carillon/run"
)

// The base model of a job with new tokens is a copy in the cache.
func TestAJobOutlivesItsCache(t *testing.T) {
	cache := t.TempDir()
	t.Setenv("XDG_CACHE_HOME", cache)

	base := tinyDecoder(t, false, 0)
	newRecipe := func() carillon.Recipe {
		return recipeOfRecord(t, base, chatRecord, append([]string{"method=lora", "max_steps=3"}, chatML...)...)
	}
	want := trained(t, newRecipe())

	removals := 0
	removing := env
	removing.OnEvent = func(event run.Event) {
		if _, ok := event.(run.Saved); ok {
			must(0, os.RemoveAll(cache))
			removals++
		}
	}

	p := must(carillon.NewPlan(t.Context(), env, newRecipe()))
	must(0, os.RemoveAll(cache))
	got := must(carillon.Train(testtool.Context(t), removing, p, carillon.TrainOptions{}))
	if got.AdapterSHA256 != want.AdapterSHA256 || removals == 0 {
		t.Errorf("after %d removals, the adapter is %s, want %s", removals, got.AdapterSHA256, want.AdapterSHA256)
	}

	var config struct {
		Base string `json:"base_model_name_or_path"`
	}
	must(0, json.Unmarshal(must(os.ReadFile(filepath.Join(got.Export, "adapter_config.json"))), &config))
	if config.Base != base {
		t.Errorf("the adapter names %s as its base model, want %s", config.Base, base)
	}
}

func TestAnExportRepairsTheCopyThatACheckpointNames(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())

	recipe := recipeOfRecord(t, tinyDecoder(t, false, 0), chatRecord, append([]string{"method=lora", "max_steps=3"}, chatML...)...)
	p := must(carillon.NewPlan(t.Context(), env, recipe))
	r := must(carillon.Train(testtool.Context(t), env, p, carillon.TrainOptions{}))

	// Older programs have stored no hashes.
	must(0, os.Remove(p.Spec.BaseModel+".sums"))
	must(0, os.WriteFile(filepath.Join(p.Spec.BaseModel, "config.json"), []byte("damaged"), 0o644))
	must(0, os.RemoveAll(r.Export))

	if got := must(carillon.Export(t.Context(), env, r.Dir, carillon.ExportOptions{})); got.SHA256 != r.AdapterSHA256 {
		t.Errorf("the export has the hash %s, want %s", got.SHA256, r.AdapterSHA256)
	}
}
