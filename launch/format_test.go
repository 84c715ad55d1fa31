package launch

import (
	"strings"
	"testing"

	"carillon/job"
	"carillon/job/tasks"
)

// Otherwise the user is told to change lanes back, and not how to train longer.
func TestMaxStepsIsTheOnlyDifferenceFromAJobWithAutomaticSettings(t *testing.T) {
	recipe := job.NewRecipe("base", job.Dataset{Path: "d.csv"})
	saved := recipe.Spec()
	saved.SetTask(tasks.SeqCls)
	saved = saved.Choose(job.Facts{Width: 384, Examples: 400, Lengths: []int{20}, Validation: 100})
	longer, err := recipe.With("max_steps=500", "task_type=seq_cls")
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range differences(longer.Spec().WithResolved(saved), saved) {
		if !strings.HasPrefix(line, "max_steps ") && !strings.HasPrefix(line, "num_epochs ") {
			t.Error(line)
		}
	}
}
