package launch

import (
	"testing"

	"carillon/checkpoint"
	"carillon/run"
)

// A resumed step of 0 would discard the run's timeline.
func TestAJobWithoutItsShardResumesFromItsCheckpoint(t *testing.T) {
	tr := &training{run: &run.Run{}}
	err := tr.resumeFrom(checkpoint.Manifest{Step: 7})
	if err != nil || tr.resumedStep != 7 || tr.run.Steps != 7 {
		t.Errorf("resumed from step %d with %d saved steps, error %v; want 7", tr.resumedStep, tr.run.Steps, err)
	}
}
