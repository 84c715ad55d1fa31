package training

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"carillon"
	"carillon/eval"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/metrics"
	"carillon/predict"
)

// The nodes measure the same forgetting as an evaluation of the result, also on records that exceed sequence_len. It changes neither
// the validation loss nor the choice of the best checkpoint.
func TestTheNodesMeasureForgetting(t *testing.T) {
	for _, k := range []task{answers, targets} {
		t.Run(string(k.name), func(t *testing.T) {
			t.Parallel()

			test := k.file(t, 100, 4, "")
			long := k.file(t, 200, 3, "the bell of the morning ")
			train := func(set ...string) *carillon.Run {
				r := k.recipe(t, test, append(set, "sequence_len=16", "eval_steps=2", "load_best_model_at_end=true")...)
				return must(carillon.Train(t.Context(), env, must(carillon.NewPlan(t.Context(), env, r)),
					carillon.TrainOptions{Answers: -1}))
			}

			unwatched := train()
			r := train("watch="+long, "nodes=2")
			if r.AdapterSHA256 != unwatched.AdapterSHA256 || *r.InitialValidationLoss != *unwatched.InitialValidationLoss {
				t.Errorf("with watch, the run is %+v; without it, %+v", r.Record, unwatched.Record)
			}
			if before := r.BaseScores.Values[metrics.Loss]; math.Abs(before-*r.InitialValidationLoss) > 1e-4 {
				t.Errorf("the loss of step 0 is %v, and that of the base model %v", *r.InitialValidationLoss, before)
			}

			m := must(predict.Open(t.Context(), env, r.Export))
			defer m.Close()

			spec := must(recipe.DecodeSpec(r.Origin.Spec))
			records := must(eval.ReadWatched(t.Context(), env, spec, long))
			watch := must(eval.NewWatch(t.Context(), m, must(m.Base(t.Context())), records, spec.WatchTokens))
			want := must(watch.Forgetting(t.Context(), m, eval.Options{}))

			got := r.Forgetting[0]
			sameCounts := got.Examples == 3 && got.Tokens == want.Tokens && got.Cut == 0
			if !sameCounts || len(got.Curve) != 3 || math.Abs(got.LossChange.Value-want.LossChange.Value) > 1e-4 {
				t.Errorf("the nodes have %+v with the change %v; want %+v with %v", got, got.LossChange, want, want.LossChange)
			}
		})
	}
}

func TestAJobWithoutValidationSetIsWatched(t *testing.T) {
	t.Parallel()

	r := answers.recipe(t, "unused.jsonl", "test_datasets=", "val_set_size=0", "watch="+job.WatchGeneral, "watch_tokens=100")
	result := must(carillon.Train(t.Context(), env, must(carillon.NewPlan(t.Context(), env, r)), carillon.TrainOptions{}))

	if result.ValidationLoss != nil || result.InitialValidationLoss != nil || result.Scores != nil || len(result.Forgetting) != 1 {
		t.Fatalf("the run is %+v", result.Record)
	}

	// The watched records are in the job's tokenized dataset, so they cannot change.
	_, err := carillon.Train(t.Context(), env, must(carillon.Resume(t.Context(), env, must(r.With("watch=none")), nil)),
		carillon.TrainOptions{})
	if !isInputError(err) || !strings.Contains(err.Error(), `watch is "none" here and "general" there`) {
		t.Errorf("resuming with another watch: %v", err)
	}
}

// The submitter runs the model on a sample only, unless it is asked for the predictions.
func TestALargeValidationSetIsScoredByTheNodes(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	const records = 250
	test := answers.file(t, 100, records, "the bell of the morning rings ")

	var losses []float64
	for _, isAsked := range []bool{false, true} {
		p := must(carillon.NewPlan(t.Context(), env, answers.recipe(t, test, "max_steps=1")))
		r := must(carillon.Train(t.Context(), env, p, carillon.TrainOptions{Answers: -1, SavePredictions: isAsked}))

		if r.Scores.Examples != records || r.Scores.Strongest().Untested == isAsked || r.NotEvaluated != "" {
			t.Errorf("asked for predictions: %v; the scores are %+v", isAsked, r.Scores)
		}
		losses = append(losses, r.Scores.Values[metrics.Loss], r.BaseScores.Values[metrics.Loss])
	}

	if fmt.Sprintf("%.3f", losses[:2]) != fmt.Sprintf("%.3f", losses[2:]) {
		t.Errorf("the losses after and before training are %v on the nodes, and %v here", losses[:2], losses[2:])
	}
}
