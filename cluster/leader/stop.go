package leader

import (
	"fmt"
	"slices"

	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/internal/timeouts"
)

// This file decides how a job stops before its last step (cluster/PROTOCOL.md#saving-comes-first). Each node uploads
// its state without talking to the other nodes, so a job can save even if its roster no longer works.

// stopAtTimeLimit stops a job whose run time has reached its limit.
func stopAtTimeLimit(v *view) decision {
	limit := v.job.Scheduling.TimeLimit
	if limit <= 0 || v.job.IsCancelled() || v.job.RunTime(v.clock) < limit {
		return decision{}
	}

	why := fmt.Sprintf("its time limit of %v has passed", limit)
	return decision{entry: &ledger.Entry{Stop: &ledger.Stop{Reason: why}}, reason: why}
}

// suspendWhenAllLost returns a job to the queue if none of its nodes has sent a heartbeat for returnTimeout. The lost
// devices then no longer count toward its owner's usage.
func suspendWhenAllLost(v *view) decision {
	mayReturn := func(n *nodeState) bool { return v.now.Sub(n.lastSeen) < returnTimeout }
	if !v.canGetNodes || len(v.job.Roster.Members) == 0 || slices.ContainsFunc(v.nodes, mayReturn) {
		return decision{}
	}
	return decision{entry: &ledger.Entry{Suspend: &ledger.Suspend{}}, reason: "all nodes are lost"}
}

// stopWhenAllLeave stops the job if its last nodes were asked to leave.
func stopWhenAllLeave(v *view) decision {
	if v.job.Stop != nil || !v.allLeave() {
		return decision{}
	}
	return decision{entry: &ledger.Entry{Stop: &ledger.Stop{Reason: ledger.AllLeave}}, reason: ledger.AllLeave}
}

// allLeave reports whether the job is about to lose its state: a node that holds the state was asked to leave, and no
// healthy member stays. Nodes that leave on their own (GaveUp), such as after network failures, are ignored, because
// the job should replace them instead of stopping.
func (v *view) allLeave() bool {
	holderLeaves := false
	for _, n := range v.nodes {
		hb := n.heartbeat
		isWorking := v.alive(n) && !hb.GaveUp && hb.Error == ""
		if !isWorking || !v.speaksForJob(hb) || v.isOver(hb) {
			continue
		}

		isMember := v.job.Roster.Has(hb.ID) && !v.isPlanned(n)
		if isMember && !hb.Leaving {
			return false
		}

		holdsState := isMember || hb.Step > v.memory.savedStep
		if holdsState && hb.Leaving {
			holderLeaves = true
		}
	}
	return holderLeaves
}

// mustStop reports whether a node has to stop training and save. In a cancelled job, all nodes that have trained must.
// If the job stops only because its members are leaving, just the leaving nodes must, and spares keep running.
func (v *view) mustStop(hb wire.NodeHeartbeat) bool {
	return v.job.Stop != nil && v.speaksForJob(hb) && (hb.Leaving || v.job.IsCancelled())
}

// endWhenStopped ends a stopped job when its last finished step is saved. A job that
// stopped only because all its nodes left is suspended instead, if other nodes can come.
func endWhenStopped(v *view) decision {
	if v.job.Stop == nil {
		return decision{}
	}
	if why := v.unsaved(); why != "" {
		return decision{reason: why}
	}

	saved := v.job.SavedStep()
	if v.canGetNodes && !v.job.IsCancelled() {
		reason := fmt.Sprintf("all nodes have left, step %d is saved", saved)
		return decision{entry: &ledger.Entry{Suspend: &ledger.Suspend{}}, reason: reason}
	}

	why := v.job.Stop.Reason
	return decision{
		entry:  &ledger.Entry{End: &ledger.End{Step: saved, Stopped: why}},
		reason: fmt.Sprintf("stopped (%s), step %d is saved", why, saved),
	}
}

// lastTestTimeout is how long a stopped job waits for its nodes to test their devices, once its checkpoint is saved.
// It includes time for a node to finish the computation that was under way.
const lastTestTimeout = timeouts.Suspect

// afterLastTests delays the end or the suspension of a stopped job until its nodes have checked their devices with a
// test batch. The job's last checkpoint was committed without waiting for that check. If a device fails it, the
// checkpoint is discarded, so that the job does not resume from weights that may be corrupted.
func (v *view) afterLastTests(d decision) decision {
	if d.entry == nil || v.job.Stop == nil {
		return d
	}

	endsCleanly := d.entry.Suspend != nil || (d.entry.End != nil && d.entry.End.Error == "")
	sinceStop := v.memory.stopping.duration(v.now)
	sinceSave := v.now.Sub(v.memory.headChanged)
	hasTimedOut := sinceStop >= lastTestTimeout && sinceSave >= lastTestTimeout
	if !endsCleanly || hasTimedOut {
		return d
	}

	for _, n := range v.nodes {
		if hb := n.heartbeat; hb.Untested > 0 && v.trains(n) && v.mustStop(hb) {
			return decision{reason: hb.Name + " is testing its devices"}
		}
	}
	return d
}

// returnTimeout is how long the leader waits for a silent node that may have unsaved steps, before it ends or suspends
// the job. Such a node need not be dead: its machine may just be too busy to send heartbeats.
const returnTimeout = 3 * timeouts.Network

// unsaved returns why a stopped job cannot end yet, or "" if all its finished steps are saved.
func (v *view) unsaved() string {
	saved := v.job.SavedStep()
	if v.job.Incarnation > 0 && v.memory.lacks(v.job.LastCheckpoint) {
		return fmt.Sprintf("the checkpoint of step %d is being committed", saved)
	}
	if why := v.savingFailedNode(); why != "" {
		return why
	}

	oneHasStopped := slices.ContainsFunc(v.nodes, func(n *nodeState) bool {
		return n.heartbeat.Stopped && v.job.Roster.Has(n.heartbeat.ID)
	})

	for _, n := range v.nodes {
		hb := n.heartbeat
		isMember := v.job.Roster.Has(hb.ID)
		mayReturn := !n.disconnected && v.now.Sub(n.lastSeen) <= returnTimeout
		canSave := mayReturn && !hb.GaveUp && hb.Error == ""
		unheard := isMember && !hb.Ready // This leader has had no heartbeat from the member yet.
		isAwaited := canSave && (unheard || v.mustStop(hb))
		if !isAwaited {
			continue
		}

		// A silent member may still be training with the others. Once any member has stopped, that is impossible,
		// because a step needs all members.
		mayBeTraining := v.alive(n) || (isMember && !oneHasStopped)
		if !hb.Stopped && mayBeTraining {
			return fmt.Sprintf("%s has not stopped yet", hb.Name)
		}
		if hb.Step > saved {
			return fmt.Sprintf("step %d of %s is being saved", hb.Step, hb.Name)
		}
	}
	return ""
}
