package agent

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"carillon/cluster/wire"
	"carillon/internal/testtool"
	"carillon/job"
)

// A machine whose node has failed several times waits before it starts the next one. If the job
// ends meanwhile, the machine is free for another one at once.
func TestEndOfAJobEndsTheRestartDelay(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		s := NewSupervisor(SupervisorConfig{
			ID:        job.NewNodeID("m1"),
			Devices:   []string{"cpu"},
			TrimCache: func(wire.JobInfo) {},
			Log:       quiet,
			RunNode:   func(context.Context, NodeStart) error { return errors.New("no driver") },
		})

		run := s.startJob(t.Context(), wire.JobInfo{})
		<-time.After(4 * minRestartDelay)
		run.leave()
		synctest.Wait()
		if !run.hasEnded() {
			t.Error("the machine still waits to start a node")
		}
	})
}
