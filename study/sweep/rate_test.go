package sweep

import (
	"testing"

	"carillon/job"
	"carillon/job/recipe"
)

func TestShortRunsHaveTheBatchesOfTheFullJob(t *testing.T) {
	r := recipe.New("base", job.Dataset{Path: "d.csv"})
	facts := recipe.Facts{Base: recipe.Base{Width: 384}, Tokens: recipe.Tokens{Examples: 400, Lengths: []int{20}}}
	full, _, _ := recipe.Resolve(r, facts)

	r, err := r.With(shortRun(full.WarmupSteps)...)
	if err != nil {
		t.Fatal(err)
	}
	if short, _, _ := recipe.Resolve(r, facts); short.Lanes != full.Lanes || short.MicroBatchSize != full.MicroBatchSize {
		t.Errorf("%d lanes of %d, want %d of %d", short.Lanes, short.MicroBatchSize, full.Lanes, full.MicroBatchSize)
	}
}
