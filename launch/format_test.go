package launch

import (
	"encoding/hex"
	"strings"
	"testing"

	"carillon/checkpoint"
	"carillon/job"
)

// A run that an earlier version has begun is not continued with other bits.
func TestRunsOfVersionsWithOtherBitsAreRefused(t *testing.T) {
	spec, base, data := job.Spec{Method: "full", Seed: 3}, [32]byte{1}, [32]byte{2}
	id := spec.Identity(base, data)
	m := checkpoint.Manifest{
		BaseHash: hex.EncodeToString(base[:]), DataHash: hex.EncodeToString(data[:]), Identity: hex.EncodeToString(id[:]),
	}
	if err := checkFormat(spec, m); err != nil {
		t.Error(err)
	}
	m.Identity = strings.Repeat("0", 64) // of an earlier identityFormat
	if err := checkFormat(spec, m); err == nil || !strings.Contains(err.Error(), "started by another version") {
		t.Errorf("%v; want a refusal", err)
	}
}

// Otherwise the user is told to change lanes back, and not how to train longer.
func TestMaxStepsIsTheOnlyDifferenceFromAJobWithAutomaticSettings(t *testing.T) {
	recipe := job.NewRecipe("base", job.Dataset{Path: "d.csv"})
	saved := recipe.Spec()
	saved.SetTask(job.SeqCls)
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
