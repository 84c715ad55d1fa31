package coordinator

import (
	"context"
	"time"

	"carillon/cluster/api"
	"carillon/cluster/history"
	"carillon/internal/timeouts"
	"carillon/internal/wait"
	"carillon/job"
)

// JobState returns the state of a temporary cluster's job, or "" if it was not submitted yet. hasLeader is false while this
// coordinator knows no leader, and the state may then be outdated.
func (c *Coordinator) JobState() (state job.State, hasLeader bool) {
	s := c.ledger.State()
	return s.OnlyJobState(), c.ledger.Leader() != ""
}

// SetLeaving tells the cluster's clients that this coordinator's host is about to shut down.
func (c *Coordinator) SetLeaving() { c.isLeaving.Store(true) }

// HasNodes reports whether nodes or agents are connected to this coordinator.
func (c *Coordinator) HasNodes() bool { return len(c.hub.Nodes()) > 0 }

// historyInterval is the shortest time between two uploads of a running job's metrics.
const historyInterval = 30 * time.Second

// keepHistory copies the job's history to the store after each checkpoint, at the job's end, and when ctx ends. This coordinator's
// disk may be gone by the time that the user asks for it.
func (c *Coordinator) keepHistory(ctx context.Context) {
	w := history.Writer{Store: c.cfg.Store}
	var writtenAt time.Time
	var writtenStep uint64

	for wait.Sleep(ctx, time.Second, nil) {
		state := c.ledger.State()
		j := state.Oldest()
		if j == nil {
			continue
		}

		hasNewCheckpoint := j.SavedStep() != writtenStep && time.Since(writtenAt) >= historyInterval
		hasJustEnded := j.End != nil && !w.HasEnd(j)
		if !hasNewCheckpoint && !hasJustEnded {
			continue
		}

		writtenAt = time.Now()
		writtenStep = j.SavedStep()
		if !c.writeHistory(ctx, &w) {
			wait.Sleep(ctx, historyInterval, nil)
		}
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeouts.Suspect)
	defer cancel()
	c.writeHistory(ctx, &w)
}

// writeHistory uploads what is new, and reports whether it has succeeded.
func (c *Coordinator) writeHistory(ctx context.Context, w *history.Writer) bool {
	state := c.ledger.State()
	j := state.Oldest()
	if j == nil {
		return true
	}

	metricsAfter := func(step uint64) ([]byte, error) { return c.leader.Metrics(api.MetricsRequest{Job: j.ID, After: step}) }
	if err := w.Write(ctx, j, metricsAfter); err != nil {
		c.log.Warn("cannot copy the job's metrics to the store", "error", err)
		return false
	}
	return true
}
