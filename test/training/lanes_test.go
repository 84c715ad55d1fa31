package training

import (
	"math"
	"slices"
	"strings"
	"testing"

	"carillon"
	"carillon/internal/testtool"
)

// One lane with all examples has the steps of a lane for each. Most such lists are longer than the model's context, and the last
// step has fewer examples.
func TestLanesDoNotChangeTheLoss(t *testing.T) {
	for name, tt := range map[string]struct {
		task
		set string
	}{
		"GPT-2":         {answers, "method=full"},
		"Llama":         {answers.on(llama), "token_dropout=0.2 train_on_inputs=true"},
		"prefix tuning": {answers.on(llama), "method=prefix"},
		"long rows":     {longAnswers, "num_epochs=0.4"},
		"shared prompt": {promptedAnswers, "method=prompt"},
		"DPO":           {preferences, "num_epochs=2"},
		"T5":            {targets, ""},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "GPT-2" {
				testtool.Long(t)
			}
			t.Parallel()

			set := strings.Fields("compression=q32 batch_size=8 num_epochs=1 " + tt.set)
			curveWith := func(lanes string) (losses, norms []float64) {
				recipe := tt.recipe(t, tt.file(t, 100, 2, ""), slices.Concat(set, []string{"lanes=" + lanes})...)
				p := must(carillon.NewPlan(t.Context(), env, recipe))
				r := must(carillon.Train(testtool.Context(t), env, p, carillon.TrainOptions{NoResult: true}))

				for _, step := range must(r.Curve()) {
					losses = append(losses, step.Loss)
					norms = append(norms, step.GradNorm)
				}
				return losses, norms
			}

			wantLosses, wantNorms := curveWith("8")
			losses, norms := curveWith("1")

			isNear := func(a, b float64) bool { return math.Abs(a-b) <= 1e-4*b }
			if len(losses) < 2 || !slices.EqualFunc(losses, wantLosses, isNear) || !slices.EqualFunc(norms, wantNorms, isNear) {
				t.Errorf("the losses are %v and the norms %v; want %v and %v", losses, norms, wantLosses, wantNorms)
			}
		})
	}
}
