package methods

import (
	"testing"

	"carillon/job"
)

func TestOnlyTheOutputLayerTakesTheScale(t *testing.T) {
	for name, want := range map[string]float32{
		"score.weight": 20, "base_model.model.classifier.weight": 20, "classifier.bias": 120, "base_model.classifier.out_proj.bias": 120,
		"pre_classifier.weight": 2, "classifier.dense.bias": 2, "attention.out_proj.bias": 2,
	} {
		values := []float32{2}
		scale := job.Scale{Mean: 100, Std: 10}
		FoldScale(name, values, scale)
		if values[0] != want {
			t.Errorf("%s: folded to %v, want %v", name, values[0], want)
		}

		UnfoldScale(name, values, scale)
		if values[0] != 2 {
			t.Errorf("%s: unfolded to %v, want 2", name, values[0])
		}
	}
}
