package leader

import (
	"slices"
	"time"

	"carillon/cluster/ledger"
)

// This file holds the leader's rule for a job that no machine can start.

const (
	// maxFailedStarts is how often the nodes of each machine must fail before a cluster gives up a job.
	maxFailedStarts = 3
	// A job that has trained waits for better machines: for maxFailedRestarts failures, which take about an
	// hour, or until it has yielded to the queue maxRequeues times.
	maxFailedRestarts = 100
	maxRequeues       = 3
	// driverWait is how long a job waits for a machine whose devices do not open: its driver may load late.
	driverWait = time.Minute
)

// failOnStartErrors ends the job if its nodes fail or are refused while none trains. Under carillon
// train, one failed node is enough. In a cluster a machine may be at fault, so all must have failed.
func failOnStartErrors(v *view) decision {
	if !v.inCluster {
		return v.fail(v.firstStartError())
	}
	count, why := v.failedStarts()
	hasTrained := v.job.LastCheckpoint != nil && len(v.job.History) > 0
	switch {
	case count < maxFailedStarts:
		return decision{}
	case !hasTrained || count >= maxFailedRestarts || v.job.Requeues >= maxRequeues:
		return v.fail(why)
	case v.othersWait:
		reason := "the queued jobs run first, because this one cannot start: " + why.Error()
		return decision{&ledger.Entry{Suspend: &ledger.Suspend{Requeue: true}}, reason}
	}
	return decision{}
}

// firstStartError returns why a node cannot train a job that has no roster yet, or nil.
func (v *view) firstStartError() error {
	if len(v.job.Roster.Members) > 0 {
		return nil
	}
	for _, n := range v.nodes {
		if n.heartbeat.Error != "" {
			return n.errorOf(string(n.heartbeat.ID))
		}
		if err := v.refusal(n.heartbeat); err != nil {
			return err
		}
	}
	return nil
}

// failedStarts returns the lowest failure count of the machines that could take the job, and one
// of the errors. It returns 0 if a node is ready, or there is no machine.
func (v *view) failedStarts() (count int, why error) {
	for _, m := range v.eligibleMachines() {
		switch hb := m.heartbeat; {
		case hb.FailedStarts == 0 || v.machineError(m) == "", m.isOpening() && v.now.Sub(v.memory.jobSince) < driverWait:
			return 0, nil
		case count == 0 || hb.FailedStarts < count:
			count, why = hb.FailedStarts, m.errorOf(hb.Name)
		}
	}
	return count, why
}

// machineError returns why a machine is refused, why its devices do not open, or why its nodes of this job have failed,
// unless one is ready now.
func (v *view) machineError(m *nodeState) string {
	if m.heartbeat.IsOtherVersion() {
		return otherVersion(m.heartbeat)
	}
	works := func(n *nodeState) bool {
		hb := n.heartbeat
		return n.machine() == m.heartbeat.Name && v.alive(n) && hb.Ready && hb.Error == "" && v.mayTrain(hb)
	}
	if m.heartbeat.Error == "" || m.isOpening() {
		return m.heartbeat.Error
	}
	if m.heartbeat.Submission != v.job.Submission || slices.ContainsFunc(v.nodes, works) {
		return ""
	}
	return m.heartbeat.Error
}
