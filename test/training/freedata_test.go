package training

import (
	"os"
	"reflect"
	"runtime"
	"testing"
	"weak"

	"carillon"
	"carillon/run"
)

func TestTrainFreesTheRecordsAndEvaluatesWithoutTheirFile(t *testing.T) {
	t.Parallel()

	newPlan := func() *carillon.Plan {
		recipe := labelSets.recipe(t, labelSets.file(t, 100, 12, ""), "max_steps=2")
		return must(carillon.NewPlan(t.Context(), env, recipe))
	}
	want := must(carillon.Train(t.Context(), env, newPlan(), carillon.TrainOptions{}))

	p := newPlan()
	examples := weak.Make(must(p.Corpus(t.Context(), env)))

	freed := false
	listening := env
	listening.OnEvent = func(event carillon.Event) {
		if _, isStart := event.(run.Started); isStart {
			runtime.GC()
			freed = examples.Value() == nil
			must(0, os.Remove(p.Spec.Datasets[0].Path))
		}
	}
	got := must(carillon.Train(t.Context(), listening, p, carillon.TrainOptions{FreeData: true}))

	if !freed {
		t.Error("the examples are still in memory when the job starts")
	}
	if got.Scores == nil {
		t.Fatalf("the result is not evaluated: %s", got.NotEvaluated)
	}
	if got.Threshold != want.Threshold || !reflect.DeepEqual(got.Scores.Values, want.Scores.Values) {
		t.Errorf("threshold %v, scores %v; want %v, %v", got.Threshold, got.Scores.Values, want.Threshold, want.Scores.Values)
	}
}
