package sweep

import (
	"testing"

	"carillon/job"
)

func TestShortRunsHaveTheBatchesOfTheFullJob(t *testing.T) {
	recipe, facts := job.NewRecipe("base", job.Dataset{Path: "d.csv"}), job.Facts{Width: 384, Examples: 400, Lengths: []int{20}}
	full := recipe.Spec().Choose(facts)
	recipe, err := recipe.With(shortRun(full.Batching, full.WarmupSteps)...)
	if err != nil {
		t.Fatal(err)
	}
	if short := recipe.Spec().Choose(facts); short.Lanes != full.Lanes || short.MicroBatchSize != full.MicroBatchSize {
		t.Errorf("%d lanes of %d, want %d of %d", short.Lanes, short.MicroBatchSize, full.Lanes, full.MicroBatchSize)
	}
}
