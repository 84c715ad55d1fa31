package feature

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/internal/safetensors"
	"carillon/job/tasks"
)

// A classifier's directory comes from outside: whatever loads must be usable.
func FuzzLoad(f *testing.F) {
	var weights strings.Builder
	err := safetensors.Write(&weights, safetensors.F32, []safetensors.Tensor{
		{Name: "output.weight", Shape: []int{3, 2}, Data: make([]float32, 6)},
		{Name: "output.bias", Shape: []int{3}, Data: make([]float32, 3)},
	})
	if err != nil {
		f.Fatal(err)
	}

	f.Add([]byte(`{"format":1,"classifier":"logistic","task_type":"seq_cls","labels":["a","b","c"],"pooling":"mean"}`),
		[]byte(weights.String()))
	f.Add([]byte(`{"format":1,"classifier":"ridge","task_type":"regression","labels":null}`), []byte(weights.String()))

	f.Fuzz(func(t *testing.T, facts, weights []byte) {
		dir := t.TempDir()
		for name, data := range map[string][]byte{infoFile: facts, weightsFile: weights} {
			if err := os.WriteFile(filepath.Join(dir, name), data, 0o644); err != nil {
				t.Fatal(err)
			}
		}

		c, err := Load(dir)
		if err != nil {
			return
		}
		if outputs := c.Outputs(make([]float32, c.Width())); c.Task != tasks.Regression && len(outputs) != len(c.Labels) {
			t.Errorf("%s: %d outputs for %d labels", facts, len(outputs), len(c.Labels))
		}
	})
}
