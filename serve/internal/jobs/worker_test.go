package jobs

import (
	"strings"
	"testing"

	"carillon"
	"carillon/job"
	"carillon/launch/isolate"
)

func TestOnlyCrashesUseUpStarts(t *testing.T) {
	for _, tt := range []struct {
		failure     error
		interrupted bool
		starts      int
	}{
		{isolate.ErrCrashed, false, 2},
		{carillon.ErrStoreFull, false, 0},
		{carillon.ErrStopped, true, 0},
	} {
		j, _ := afterAttempt(Job{State: job.Running, Starts: 2}, nil, tt.failure, tt.interrupted)
		if j.State != job.Queued || j.Starts != tt.starts {
			t.Errorf("after %v: %s with %d starts, want queued with %d", tt.failure, j.State, j.Starts, tt.starts)
		}
	}

	w := &Worker{queue: &Queue{}}
	err := w.train(t.Context(), Job{Starts: maxStarts + 1, attempt: &attempt{stage: local}})
	if err == nil || !strings.Contains(err.Error(), "started 3 times") {
		t.Error(err)
	}
}
