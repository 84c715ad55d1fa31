package launch_test

import (
	"errors"
	"path/filepath"
	"testing"

	"carillon/internal/testing/backendtest"
	"carillon/internal/testing/infertest"
	"carillon/job"
	"carillon/launch"
	"carillon/model"
	"carillon/model/backend"
)

// A job that does not fit otherwise computes its activations again, but only on the CPU, where that
// gives the same bits.
func TestActivationsAreComputedAgainIfTheJobFitsThen(t *testing.T) {
	base := filepath.Join(t.TempDir(), "base")
	if err := infertest.Base(backendtest.Go(t), base); err != nil {
		t.Fatal(err)
	}
	spec := job.Spec{
		Model:        job.Model{BaseModel: base},
		Tokenization: job.Tokenization{SequenceLen: 64},
		Tuning:       job.Tuning{Method: "full"},
		Batching:     job.Batching{Lanes: 1, MicroBatchSize: 512, LengthBuckets: []int{64}},
		Placement:    job.Placement{Nodes: 1},
	}
	facts, err := model.Inspect(model.SettingsOf(spec))
	if err != nil {
		t.Fatal(err)
	}
	plan := launch.NewMemoryPlan(spec, facts)
	plan.Coordinators = 1
	plan.Kind = backend.CPU
	all, _ := plan.Predict().Host()
	for name, tt := range map[string]struct {
		kind     string
		have     int64
		again    bool
		tooLarge bool
	}{
		"it fits":       {backend.CPU, all, false, false},
		"nearly":        {backend.CPU, all - 1, true, false},
		"on a GPU":      {backend.CUDA, 1 << 20, false, true},
		"far too large": {backend.CPU, 1 << 20, false, true},
	} {
		plan.Kind = tt.kind
		got, err := plan.Fit(tt.have)
		var tooLarge *launch.TooLargeError
		if got.GradientCheckpointing != tt.again || errors.As(err, &tooLarge) != tt.tooLarge {
			t.Errorf("%s: computed again: %v, %v", name, got.GradientCheckpointing, err)
		}

		keeping, _ := plan.Predict().Host()
		if tooLarge != nil && tt.kind == backend.CPU && tooLarge.Want >= keeping {
			t.Errorf("%s: %v; want the memory with gradient checkpointing", name, err)
		}
	}
}
