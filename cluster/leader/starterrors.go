package leader

import (
	"slices"
	"time"

	"carillon/cluster/ledger"
)

// This file holds the leader's rule for a job that no machine can start.

// maxStartErrors is how many nodes must fail before a cluster gives up a job.
const maxStartErrors = 3

// failOnStartErrors ends the job if nodes fail or are refused while none trains. Under carillon
// train, one failed node is enough. In a cluster the machine may be at fault, so the job
// ends only after maxStartErrors failures, and if no healthy machine is left. A job that
// has a checkpoint waits for other machines, and lets the queued jobs run first.
func failOnStartErrors(v *view) decision {
	since, idle := v.idleSince()
	if !idle || !v.inCluster && len(v.job.Roster.Members) > 0 {
		return decision{}
	}
	failed := slices.DeleteFunc(slices.Clone(v.nodes), func(n *nodeState) bool {
		return v.startError(n) == "" || !n.lastSeen.After(since)
	})
	if len(failed) == 0 || v.inCluster && (len(failed) < maxStartErrors || v.hasHealthyMachine(failed)) {
		return decision{}
	}
	last := v.startError(failed[len(failed)-1])
	switch {
	case !v.inCluster || v.job.LastCheckpoint == nil:
		return fail(last)
	case v.othersWait && v.job.Stop == nil:
		return decision{&ledger.Entry{Suspend: &ledger.Suspend{Requeue: true}}, "the queued jobs run first, because this one cannot start: " + last}
	}
	return decision{}
}

// idleSince returns since when no member of the roster is alive, and whether that is so.
func (v *view) idleSince() (since time.Time, idle bool) {
	since = v.memory.jobSince
	for _, n := range v.nodes {
		if !v.job.Roster.Has(n.heartbeat.ID) {
			continue
		}
		if v.alive(n) {
			return since, false
		}
		if n.lastSeen.After(since) {
			since = n.lastSeen
		}
	}
	return since, true
}

// startError returns why a node cannot train this job, or "".
func (v *view) startError(n *nodeState) string {
	switch {
	case n.heartbeat.Error != "":
		return n.errorText()
	case v.isOutdated(n.heartbeat):
		return "" // it only has to start again
	}
	return v.refusal(n.heartbeat)
}

// hasHealthyMachine reports whether a live node is ready, or whether there is a live machine
// on which no node has failed.
func (v *view) hasHealthyMachine(failed []*nodeState) bool {
	return slices.ContainsFunc(slices.Concat(v.nodes, v.machines), func(n *nodeState) bool {
		onFailed := slices.ContainsFunc(failed, func(f *nodeState) bool { return f.machine() == n.machine() })
		return v.alive(n) && v.startError(n) == "" && !n.heartbeat.Leaving && (n.heartbeat.Ready || !onFailed)
	})
}
