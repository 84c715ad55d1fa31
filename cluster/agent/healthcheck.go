package agent

import (
	"cmp"
	"context"
	"time"
)

// healthCheck repeats the device test between jobs, from a node's failure until the test passes. Without it, a broken machine
// would never reach MaxFailing if its jobs are shorter than that. The check never changes the machine's Offer, because offers
// decide a new job's device kind, and so its bits.
type healthCheck struct {
	due          time.Time  // when the next test is due; zero if none is needed
	result       chan error // nil unless a test runs
	failingSince time.Time  // time of the first of the consecutive failures
}

// isRunning reports whether a test uses the devices. No node may start meanwhile.
func (h *healthCheck) isRunning() bool { return h.result != nil }

// checkHealth starts a test that is due, or takes its result. It must not be called while nodes use the devices.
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

// noteHealth records a test's result. After a failure it schedules the next test, and gives up at MaxFailing.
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
