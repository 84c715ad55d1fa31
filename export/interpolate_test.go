package export

import (
	"math"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/internal/safetensors"
	"carillon/job/tasks"
	"carillon/methods"
)

// The model at scale 0.25 is checked against the base and the fully merged model, which other tests compare with PEFT's.
func TestScaledIsBetweenBaseAndResult(t *testing.T) {
	adapters, _ := filepath.Glob("testdata/*/adapter_config.json")
	tried := 0
	for _, config := range adapters {
		adapter := filepath.Dir(config)
		dir := t.TempDir()
		name := filepath.Base(adapter)
		base := modelDir(name[strings.LastIndex(name, "-")+1:])
		if _, err := mergeFully(dir+"/result", base, adapter); err != nil {
			continue // The adapter is for another base, or cannot be merged.
		}
		tried++

		if _, err := MergeScaled(dir+"/scaled", base, adapter, 0.25, MergeOptions{}); err != nil {
			t.Fatal(err)
		}
		checkBetween(t, name, tensorsOfDir(t, base), tensorsOfDir(t, dir+"/result"), tensorsOfDir(t, dir+"/scaled"))
	}
	if tried < 2 {
		t.Errorf("only %d adapters were merged", tried)
	}
}

func checkBetween(t *testing.T, what string, base, result, scaled map[string]safetensors.Tensor) {
	t.Helper()
	moved := false
	for name, to := range result {
		from, ok := base[name]
		if !ok || methods.InHead(name) {
			from = to
		}
		for i, x := range to.Data {
			moved = moved || x != from.Data[i]
			if want := 0.75*float64(from.Data[i]) + 0.25*float64(x); math.Abs(float64(scaled[name].Data[i])-want) > 1e-6 {
				t.Fatalf("%s: %s[%d] is %v, want %v", what, name, i, scaled[name].Data[i], want)
			}
		}
	}
	if !moved {
		t.Errorf("%s changes no weight", what)
	}
}

func TestAFullModelIsScaledButNotItsNewHead(t *testing.T) {
	dir := t.TempDir()
	base := modelDir("llama")
	trained := []safetensors.Tensor{{Name: "score.weight", Shape: []int{2, 3}, Data: []float32{1, 2, 3, 4, 5, 6}}}
	for _, x := range tensorsOfDir(t, base) {
		x.Data[0]++
		trained = append(trained, x)
	}

	if _, err := FullModel(dir+"/result", base, Settings{TaskType: tasks.SeqCls, Labels: []string{"a", "b"}}, trained); err != nil {
		t.Fatal(err)
	}

	got, err := ScaleModel(dir+"/scaled", base, dir+"/result", 0.25, MergeOptions{})
	if err != nil || !slices.Equal(got.Unscaled, []string{"score.weight"}) {
		t.Fatalf("%+v, %v", got, err)
	}
	checkBetween(t, "full", tensorsOfDir(t, base), tensorsOfDir(t, dir+"/result"), tensorsOfDir(t, dir+"/scaled"))

	if _, err := ScaleModel(dir+"/other", modelDir("gpt2"), dir+"/result", 0.25, MergeOptions{}); err == nil ||
		!strings.Contains(err.Error(), "has no parameter") {
		t.Errorf("another base: %v", err)
	}
}
