package ssh

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"carillon/cluster/api"
	"carillon/cluster/client"
	"carillon/cluster/ledger"
	"carillon/job"
)

// leaderView is what the leader knows.
type leaderView struct {
	client   *client.Client
	job      *api.Status // nil if it has none
	machines []api.Machine
	cluster  api.ClusterStatus
}

// askLeader returns nil if no leader answers within the timeout.
func (l *loop) askLeader(ctx context.Context, timeout time.Duration) *leaderView {
	v := &leaderView{}
	l.shared.locked(func() { v.client = l.shared.client })
	if v.client == nil {
		return nil
	}

	began := time.Now()
	if err := v.ask(ctx, l.cfg.Job, timeout); err != nil {
		if l.askedAt.IsZero() {
			l.askedAt = began
		}
		return nil
	}

	l.answeredAt = time.Now()
	l.askedAt = time.Time{}
	l.lostAt = time.Time{}
	if l.connectedAt.IsZero() {
		l.connectedAt = l.answeredAt
	}
	if strings.HasPrefix(l.lastNote, ErrUnreachable.Error()) {
		l.note("the coordinators answer again")
	}

	l.hasConnected = true
	l.onConnected()
	return v
}

func (v *leaderView) ask(ctx context.Context, id job.ID, timeout time.Duration) (err error) {
	// Once a leader has answered, a slow link gets more time for the larger replies.
	soon, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if v.cluster, err = v.client.Cluster(soon); err != nil {
		return err
	}
	if v.machines, err = v.client.Machines(ctx); err != nil {
		return err
	}

	s, err := v.client.Status(ctx, id)
	if errors.Is(err, api.ErrNoJob) {
		return nil
	}
	v.job = &s
	return err
}

func (v *leaderView) isStoppingJob() bool { return v.job != nil && v.job.State == job.Stopping }

// machine returns a host's machine, or the zero value.
func (v *leaderView) machine(m *hostState) api.Machine {
	for _, machine := range v.machines {
		if machine.Name == m.Machine {
			return machine
		}
	}
	return api.Machine{}
}

// isLeaving reports whether a host's coordinator says that the host is about to shut down.
func (v *leaderView) isLeaving(m *hostState) bool {
	return slices.ContainsFunc(v.cluster.Coordinators, func(p ledger.Peer) bool {
		return job.NodeID(p.ID).Name() == m.Machine && !slices.Contains(v.cluster.Silent, p) && v.cluster.Details[p.ID].Leaving
	})
}

// hearsCoordinator reports whether the leader hears from a host's coordinator.
func (v *leaderView) hearsCoordinator(m *hostState) bool {
	return slices.ContainsFunc(v.cluster.Coordinators, func(p ledger.Peer) bool {
		return job.NodeID(p.ID).Name() == m.Machine && !slices.Contains(v.cluster.Silent, p)
	})
}

// hasJoined reports whether a host takes part in the cluster, and is not leaving it.
func (v *leaderView) hasJoined(m *hostState) bool {
	if !m.trains() {
		return v.hearsCoordinator(m) && !v.isLeaving(m)
	}

	absent := []string{"", api.StateLost, api.StateLeft, api.StateLeaving, api.StateDraining}
	return !slices.Contains(absent, v.machine(m).State)
}
