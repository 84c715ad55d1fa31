package launch

import (
	"strings"
	"testing"

	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
)

// Raising max_steps must not change the automatic settings. Otherwise the user would be told to change lanes back, and
// not how to fork the run.
func TestMaxStepsIsTheOnlyDifferenceFromAJobWithAutomaticSettings(t *testing.T) {
	r := recipe.New("base", job.Dataset{Path: "d.csv"})
	saved, _, _ := recipe.Resolve(r, recipe.Facts{
		Base:  recipe.Base{Width: 384},
		Split: recipe.Split{Examples: 500},
		Data:  recipe.Data{Task: tasks.SeqCls},
		Tokens: recipe.Tokens{
			Examples:   400,
			Lengths:    []int{20},
			Epoch:      recipe.Rows{Count: 400},
			Validation: recipe.Rows{Count: 100, Tokens: 2000},
		},
	})

	r, _ = r.With("max_steps=500")
	longer, _, err := recipe.Resolve(r, recipe.Facts{Saved: &saved})
	if err != nil || longer.MaxSteps != 500 {
		t.Fatalf("max_steps %d, error %v", longer.MaxSteps, err)
	}

	for _, line := range recipe.Differences(longer, saved) {
		if !strings.HasPrefix(line, "max_steps ") && !strings.HasPrefix(line, "num_epochs ") {
			t.Error(line)
		}
	}
}
