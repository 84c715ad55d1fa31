package agent

import (
	"cmp"
	"context"
	"time"
)

// healthCheck retests the devices between jobs after a node has failed, until the test passes. A machine leaves the
// cluster once it has failed without interruption for SupervisorConfig.MaxFailing, but the end of a job resets that
// clock. Without these tests, a broken machine that gets only short jobs would therefore never leave.
//
// The heartbeats keep reporting the devices even while the test fails. The leader chooses a new job's kind of device
// from those reports, so a transient fault could otherwise move a job to other hardware, and change its trained weights.
type healthCheck struct {
	due          time.Time  // when the next test is due; zero if none is needed
	result       chan error // nil unless a test runs
	failingSince time.Time  // time of the first of the consecutive failures
}

// isRunning reports whether a test uses the devices. No node may start meanwhile.
func (h *healthCheck) isRunning() bool { return h.result != nil }

// checkHealth starts the device test in the background if it is due, or polls the running test for its result. It
// must not be called while nodes use the devices.
func (s *Supervisor) checkHealth(ctx context.Context) {
	h := &s.health
	isDue := !h.due.IsZero() && !time.Now().Before(h.due)
	if !isDue || s.cfg.MaxFailing == 0 || s.leaving.Err() != nil {
		return
	}

	if !h.isRunning() {
		result := make(chan error, 1)
		h.result = result
		s.openers.Go(func() {
			_, err := s.cfg.OpenDevices(ctx)
			result <- err
		})
		return
	}

	select {
	case err := <-h.result:
		s.noteHealth(err)
	default:
	}
}

// noteHealth records a test's result. After a failure it schedules the next test. If the tests have been failing for
// MaxFailing, it makes the machine leave the cluster.
func (s *Supervisor) noteHealth(err error) {
	if err == nil {
		s.health = healthCheck{}
		return
	}

	s.cfg.Log.Error("the device test has failed", "error", err)
	now := time.Now()
	s.health = healthCheck{due: now.Add(maxRestartDelay), failingSince: cmp.Or(s.health.failingSince, now)}
	if now.Sub(s.health.failingSince) >= s.cfg.MaxFailing {
		s.giveUp(err)
	}
}
