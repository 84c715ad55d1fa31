package training

import (
	"fmt"
	"math"
	"os"
	"strings"
	"testing"

	"carillon"
	"carillon/train"
)

// The loss of a validation dataset is the same beside another one as alone, on one node or two.
func TestEachValidationDatasetHasItsLoss(t *testing.T) {
	t.Parallel()

	training := labelSets.file(t, 100, 12, "")
	first := labelSets.file(t, 210, 12, "")
	second := labelSets.file(t, 330, 6, "")

	train := func(nodes int, files ...string) (*carillon.Run, train.Metrics) {
		tests := "test_datasets=[{path: " + strings.Join(files, "}, {path: ") + "}]"
		recipe := labelSets.recipe(t, training, "max_steps=2", "val_set_size=0", tests, fmt.Sprint("nodes=", nodes))

		plan := must(carillon.NewPlan(t.Context(), env, recipe))
		r := must(carillon.Train(t.Context(), env, plan, carillon.TrainOptions{NoBaselines: true}))
		curve := must(r.Curve())
		return r, curve[len(curve)-1]
	}

	_, alone := train(1, second)
	r, both := train(2, first, second)
	if len(alone.EvalLosses) > 0 || len(both.EvalLosses) != 3 || both.EvalLosses[0] != nil {
		t.Fatalf("the losses are %v alone, and %v together", alone.EvalLosses, both.EvalLosses)
	}

	got := *both.EvalLosses[2]
	if math.Abs(got-*alone.EvalLoss) > 1e-4 || got == *both.EvalLosses[1] {
		t.Errorf("the second dataset has the loss %v, but %v alone; the first has %v", got, *alone.EvalLoss, *both.EvalLosses[1])
	}

	page := string(must(os.ReadFile(r.Path(r.Files.Report))))
	if want := fmt.Sprintf("after step 0, %.4f after step 2", got); !strings.Contains(page, want) {
		t.Errorf("the report lacks %q", want)
	}
}
