package leader

import (
	"fmt"
	"math"
	"slices"
	"time"

	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/job"
	"carillon/train/roster"
)

// Disconnected records that a node's connection to this coordinator broke.
func (l *Leader) Disconnected(id job.NodeID) {
	l.locked(func() { l.nodes.change(l.currentJob(), id, func(n *nodeState) { n.disconnected = true }) })
	l.wake()
}

// Heartbeat answers a heartbeat at once, from memory. The caller has checked that hb.ID is the
// sender's.
func (l *Leader) Heartbeat(hb wire.Heartbeat) (reply wire.HeartbeatReply) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now, j := time.Now(), l.currentJob()
	if j != nil && hb.Job != j.ID && !l.cfg.Cluster {
		reply.Refused = fmt.Sprintf("this cluster trains job %s, not %s", j.ID, hb.Job)
		return reply
	}
	hb.Name = hb.ID.Name()
	before := l.nodes.record(now, j, hb)
	if hb.AtRisk && !before.heartbeat.AtRisk && l.term != nil && hasMemberOn(j, hb.Name) {
		l.term.job.memory.saveNow = true // it may be gone before its next heartbeat
	}
	reply.Revoked, reply.Leader = l.cfg.Ledger.State().Revoked, l.isElected()
	if !reply.Leader {
		reply.LeaderAddr = l.cfg.LeaderAddr()
	}
	switch {
	case l.cfg.Cluster && (j == nil || hb.Job != j.ID):
		if reply.Leader { // the ledger of a follower may be behind
			l.replyToOtherJob(j, hb, &reply)
		}
		return reply
	case j == nil:
	case hb.Roster.Less(j.Roster.Number) && len(j.Roster.Members) > 0:
		reply.Roster = &j.Roster // docs/design.md#v2-repeat-a-lost-roster
	}
	if reply.Leader && j != nil && l.term.job.id == j.ID {
		l.addReport(now, l.term.job, j, hb)
		l.fillOrders(l.view(now, l.term.job, j), l.term.job, hb, &reply)
	}
	l.wake()
	return reply
}

// isElected reports whether this coordinator leads, as far as it knows. l.mu is held.
func (l *Leader) isElected() bool { return l.term != nil && l.term.number == l.cfg.Ledger.Term() }

// hasMemberOn reports whether a machine has a member of the job's roster. j may be nil.
func hasMemberOn(j *ledger.Job, machine string) bool {
	return j != nil && slices.ContainsFunc(j.Roster.Members, func(m roster.Member) bool { return wire.MachineOf(m.Name) == machine })
}

// replyToOtherJob answers a machine that has no job, or a node of a job that is not the
// current one. l.mu is held.
func (l *Leader) replyToOtherJob(j *ledger.Job, hb wire.Heartbeat, reply *wire.HeartbeatReply) {
	if hb.Job == "" {
		reply.Drain = l.nodes.byID[hb.ID].draining
		if j != nil && j.End == nil {
			reply.Job = newJobInfo(j)
		}
		return
	}
	switch old := l.jobByID(hb.Job); {
	case old == nil:
		reply.Refused = fmt.Sprintf("this cluster has no job %s", hb.Job)
	case old.End == nil: // it is queued, and will start with new nodes
		reply.Released, reply.Stop = true, true
		if old.LastCheckpoint != nil {
			reply.SavedStep = old.LastCheckpoint.Step
		}
	default:
		reply.Released, reply.SavedStep, reply.Generation = true, old.End.Step, old.Generation
		reply.Recorded = math.MaxUint64 // the node need not repeat its records
		if old.End.Error != "" {
			reply.Refused = "the job has ended: " + old.End.Error
		}
	}
}

// addReport adds the records and stored chunks of a heartbeat, if the node has taken part in the
// training (docs/design.md#v11-only-members-speak-for-the-job). l.mu is held.
func (l *Leader) addReport(now time.Time, s *jobState, j *ledger.Job, hb wire.Heartbeat) {
	if !j.HasTrained(hb.ID) {
		if len(hb.Records)+len(hb.Chunks) > 0 {
			l.cfg.Hub.Refuse("steps and checkpoints of nodes that never trained the job", hb.ID)
		}
		return
	}
	s.setFault(s.records.addHeartbeat(hb))
	s.memory.unwritten.update(now, len(s.records.pending) > 0)
	if len(hb.Records) > 0 {
		wake(s.metricsCh)
	}
	if s.memory.storeOpened && s.checkpoints.addHeartbeat(now, hb, j.Generation, s.memory.savedStep) {
		wake(s.storeCh)
	}
}

// fillOrders fills in what only the elected leader can answer. l.mu is held.
func (l *Leader) fillOrders(v *view, s *jobState, hb wire.Heartbeat, reply *wire.HeartbeatReply) {
	j := v.job
	reply.Recorded, reply.SavedStep, reply.Generation = s.records.written, s.memory.savedStep, j.Generation
	reply.Refused = v.refusal(hb)
	reply.KeptOut = roster.KeptOut(v.now, j.Roster, v.rosterHeartbeat(l.nodes.byID[hb.ID]))
	// A roster of an earlier ledger is not foreign: the next one replaces it.
	reply.Foreign = j.Incarnation > 0 && hb.Roster.Incarnation >= j.Incarnation && j.Roster.Number.Less(hb.Roster)
	if !hb.Ready && j.Incarnation > 0 {
		reply.Job = newJobInfo(j)
	}
	reply.Stop = j.Stop != nil
	reply.Released = j.End != nil || hb.Leaving && roster.Released(hb.ID, j.Roster, v.rosterHeartbeats(v.nodes))
	reply.Follow = v.mustFollow(hb)
	reply.WantStep, reply.WantChunks = s.checkpoints.wanted(v.now, hb.ID, v.holders)
	if hb.Holding > 0 {
		reply.HoldAfter, reply.Hold = hb.Holding, v.holdsForJoiner(hb.Holding)
	}
	if j.Roster.Rank(hb.ID) == 0 && v.saveDue() {
		reply.Save, s.memory.lastSave, s.memory.saveNow = true, v.now, false
	}
}

// mustFollow reports whether a node has to keep up with the members' steps, in order to join.
func (v *view) mustFollow(hb wire.Heartbeat) bool {
	if r := v.job.Roster; !hb.Ready || r.Has(hb.ID) && !r.IsJoiner(hb.ID) {
		return false
	}
	return slices.Contains(roster.Followers(v.now, v.job.Roster, v.rosterHeartbeats(v.accepted()), v.policy()), hb.ID)
}

// saveDue reports whether rank 0 must save now: a machine is at risk, or a checkpoint is due
// by the recipe's save_minutes.
func (v *view) saveDue() bool {
	every := time.Duration(v.spec.SaveMinutes * float64(time.Minute))
	return v.memory.saveNow || every > 0 && v.now.Sub(v.memory.lastSave) >= every && v.job.Stop == nil
}

// stepOf returns the last step that a node has done. One that never trained can have no newer
// state than the last checkpoint.
func (v *view) stepOf(hb wire.Heartbeat) uint64 {
	if v.job.HasTrained(hb.ID) {
		return hb.Step
	}
	return min(hb.Step, v.memory.savedStep)
}

// rosterHeartbeats converts the nodes' last heartbeats for roster.Next.
func (v *view) rosterHeartbeats(nodes []*nodeState) []roster.Heartbeat {
	out := make([]roster.Heartbeat, len(nodes))
	for i, n := range nodes {
		out[i] = v.rosterHeartbeat(n)
	}
	return out
}

func (v *view) rosterHeartbeat(n *nodeState) roster.Heartbeat {
	hb := &n.heartbeat
	return roster.Heartbeat{
		ID: hb.ID, Name: hb.Name, Addr: hb.Addr, Roster: hb.Roster, Step: v.stepOf(*hb),
		Failed: hb.Failed, Ready: hb.Ready, Leaving: hb.Leaving, Finished: hb.Finished,
		JoinAfter: hb.JoinAfter, Suspects: hb.Suspects, Fingerprint: hb.Fingerprint, Following: hb.Following, Unreachable: hb.Unreachable,
		LastSeen: n.lastSeen, ReadySince: n.readySince, FailedSince: n.failedSince, Disconnected: n.disconnected, Broken: hb.Error != "",
	}
}

// newJobInfo returns what a node must know of a job.
func newJobInfo(j *ledger.Job) *wire.JobInfo {
	i := j.Info
	return &wire.JobInfo{
		ID: j.ID, Spec: i.Spec, Identity: i.Identity, DataHash: i.DataHash, Steps: i.Steps,
		Store: i.Store, Model: i.Model, BaseHash: i.BaseHash, Generation: j.Generation,
	}
}
