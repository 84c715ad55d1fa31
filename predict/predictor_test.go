package predict

import (
	"testing"

	"carillon/job/tasks"
)

func TestEachTaskHasAPredictor(t *testing.T) {
	for _, task := range tasks.All() {
		p, ok := predictors[task]
		if !ok {
			t.Errorf("%s has no predictor: add a row to predict/predictor.go", task)
			continue
		}

		if _, decodes := p.(decoder); decodes != task.HasLabels() {
			t.Errorf("%s: its predictor is a decoder: %v; expected %v", task, decodes, task.HasLabels())
		}
	}
}
