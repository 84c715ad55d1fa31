package leader

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/internal/errcode"
	"carillon/job"
	"carillon/train/roster"
)

// Disconnected records that a node's or a machine's connection to this coordinator broke.
func (l *Leader) Disconnected(id job.NodeID) {
	state := l.cfg.Ledger.State()
	var memberOf *ledger.Job
	for _, j := range state.OpenJobs() {
		if j.Roster.Has(id) {
			memberOf = j
		}
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	l.nodes.change(memberOf, id, func(n *nodeState) { n.disconnected = true })
	l.machines.change(id, func(m *machineState) { m.disconnected = true })
	if memberOf != nil && l.term != nil && l.term.jobs[memberOf.ID] != nil {
		l.wakeFor(l.term.jobs[memberOf.ID])
	}
}

// Heartbeat answers a heartbeat at once, from memory. The caller has checked that hb.ID is the
// sender's.
func (l *Leader) Heartbeat(hb wire.NodeHeartbeat) (reply wire.NodeReply) {
	l.mu.Lock()
	defer l.mu.Unlock()

	now := time.Now()
	state := l.cfg.Ledger.State()
	j := state.Jobs[hb.Job]
	// A fixed metrics file means that this cluster runs only one job.
	if j == nil && len(state.Jobs) > 0 && l.cfg.MetricsFile != "" {
		reply.Refused = fmt.Sprintf("this cluster trains job %s, not %s", state.Oldest().ID, hb.Job)
		return reply
	}

	hb.Name = hb.ID.Name()
	previous := l.nodes.record(now, j, hb)
	reply.Revoked = state.Revoked
	reply.Interval = l.interval

	mayHaveMissedJob := hb.Submission != "" && l.mayBeDeposed(now) && state.BySubmission(hb.Submission) == nil
	reply.Leader = l.isElected() && !mayHaveMissedJob
	if !reply.Leader {
		// Give no instructions, because this coordinator's ledger may be out of date.
		return reply
	}

	if len(state.Jobs) == 0 && hb.Submission == "" {
		// The node was started before its job was submitted, and has to wait.
		return reply
	}
	if j == nil || j.End != nil || !isOfJob(&hb, j) {
		reply.Over = true
		reply.Recorded = math.MaxUint64
		return reply
	}

	s := l.term.stateOf(j)
	if !s.isActive || s.memory.needsUpgrade {
		return reply
	}

	v := l.view(now, s, j)
	l.addReport(v, s, previous.heartbeat, hb, &reply)
	l.fillOrders(v, s, hb, &reply)
	if newsOf(&previous.heartbeat) != newsOf(&hb) {
		l.wakeFor(s)
	}
	return reply
}

// news has the fields of a heartbeat whose change wakes the leader at once. The others can wait for the next tick.
type news struct {
	roster, following                         job.RosterNumber
	step                                      uint64
	failed, ready, leaving, finished, stopped bool
	hasRecords                                bool
	failure                                   string
}

func newsOf(hb *wire.NodeHeartbeat) news {
	return news{
		roster:     hb.Roster,
		following:  hb.Following,
		step:       hb.Step,
		failed:     hb.Failed,
		ready:      hb.Ready,
		leaving:    hb.Leaving,
		finished:   hb.Finished,
		stopped:    hb.Stopped,
		hasRecords: len(hb.Records) > 0,
		failure:    hb.Error,
	}
}

// isOfJob reports whether a node works on the present submission of a job.
func isOfJob(hb *wire.NodeHeartbeat, j *ledger.Job) bool {
	return hb.Job == j.ID && (hb.Submission == "" || hb.Submission == j.Submission)
}

// isElected reports whether this coordinator leads, as far as it knows. l.mu is held.
func (l *Leader) isElected() bool { return l.term != nil && l.term.number == l.cfg.Ledger.Term() }

// mayBeDeposed reports whether this leader has stalled so recently that it may have been replaced without knowing it.
// A new leader may have started jobs that are missing from this one's ledger. So, until Raft has had time to depose it,
// this leader must not tell nodes that an unknown job is over: they would exit with unsaved steps. l.mu is held.
func (l *Leader) mayBeDeposed(now time.Time) bool {
	return l.hasStalled(now) || now.Sub(l.wokeAt) < deposeTime
}

// hasMemberOn reports whether a machine has a member of the job's roster.
func hasMemberOn(j *ledger.Job, machine string) bool {
	return slices.ContainsFunc(j.Roster.Members, func(m roster.Member) bool { return wire.MachineOf(m.Name) == machine })
}

// addReport takes the step metrics and the uploaded checkpoint chunks from a heartbeat. It accepts them only from
// current and former members that are neither refused nor outdated by a rollback. If it takes the chunks, it sets
// reply.ChunkEpoch. previous is the sender's previous heartbeat. l.mu is held.
func (l *Leader) addReport(v *view, s *jobState, previous, hb wire.NodeHeartbeat, reply *wire.NodeReply) {
	if !v.speaksForJob(hb) {
		// A node that was never a member has nothing to report, so its report is counted as a refused message. A
		// stopped node is not counted: it may be a member that the ledger forgot when the job was resubmitted.
		hasReport := len(hb.Records)+len(hb.Chunks) > 0
		if hasReport && !v.job.HasTrained(hb.ID) && !hb.Stopped {
			l.cfg.Hub.Refuse("steps and checkpoints of nodes that never trained the job", hb.ID)
		}
		return
	}
	if why := s.limits.check(v.job, hb); why != "" {
		l.cfg.Hub.Refuse(why, hb.ID)
		return
	}

	hasNotice := hb.Leaving && !previous.Leaving && !hb.GaveUp
	if hasNotice && hb.LargeState && v.job.Roster.Has(hb.ID) {
		s.memory.noteNotice(v.now, hb.Step)
	}

	if err := s.records.addHeartbeat(hb); err != nil {
		s.setFault(err)
	}
	if len(hb.Records) > 0 || s.records.eval.Step > s.records.evalAdded {
		wake(s.metricsCh)
	}

	if !s.memory.storeOpened {
		return
	}

	reply.ChunkEpoch = s.chunkEpoch
	isNew := s.checkpoints.addHeartbeat(v.now, hb, v.job.Generation, s.memory.settledStep())
	mayBeTested := len(s.checkpoints) > 0 && (hb.Untested != previous.Untested || hb.Step != previous.Step)
	if isNew || mayBeTested || hb.Error != previous.Error {
		wake(s.storeCh)
	}
}

// fillOrders fills in what a node of the job has to do. l.mu is held.
func (l *Leader) fillOrders(v *view, s *jobState, hb wire.NodeHeartbeat, reply *wire.NodeReply) {
	j := v.job
	reply.RefusedCode, reply.Refused = errcode.Split(v.refusal(hb))
	reply.Over = v.isOver(hb)
	reply.Stop = v.mustStop(hb)
	reply.Recorded = s.records.written
	reply.StepSeconds = s.records.stepSeconds
	if v.isClaimed() {
		reply.SavedStep = s.memory.settledStep()
		reply.LastStep = v.lastStep()
		reply.Best = j.BestSoFar
	}

	if !hb.Ready {
		reply.Job = newJobInfo(j)
		reply.Job.Store = cmp.Or(l.cfg.StoreAddr, reply.Job.Store) // The store may have moved since the job was submitted.
		reply.Job.Fingerprint = j.Fingerprint.Hash
		reply.Job.LeftOut, _ = v.leftOut(hb.Name)
	}

	if hb.Roster.Less(j.Roster.Number) && len(j.Roster.Members) > 0 {
		// The node may have missed the published roster (cluster/PROTOCOL.md#v2-repeat-a-lost-roster).
		reply.Roster = &j.Roster
	}

	// If the node's roster number is higher than the ledger's, a different ledger has issued it. A roster from an
	// earlier incarnation is not reported as foreign, because the next roster replaces it anyway.
	reply.Foreign = j.Incarnation > 0 && hb.Roster.Incarnation >= j.Incarnation && j.Roster.Number.Less(hb.Roster)
	reply.KeptOut = roster.KeptOut(v.now, j.Roster, v.rosterHeartbeat(l.nodes.byID[hb.ID]))
	reply.Released = v.isReleased(l.nodes.byID[hb.ID])
	reply.Follow = slices.Contains(s.memory.followers, hb.ID)

	reply.SaveSteps = new(v.spec.SaveSteps)
	reply.Saving = s.isSaving(v, hb.Step)
	reply.TestThrough = s.checkpoints.testThrough(v.isEmergency)
	reply.WantStep, reply.WantChunks = s.checkpoints.takeShare(v.now, hb.ID, v.uploaders)

	if hb.Holding > 0 {
		reply.HoldAfter = hb.Holding
		reply.Hold = v.holdsForJoiner(hb.Holding)
	}

	if j.Roster.Rank(hb.ID) == 0 && v.saveDue() {
		s.memory.saveFrom = hb.Step + 1
		s.memory.lastSave = v.now
	}
	reply.SaveFrom = s.memory.saveFrom
	reply.SaveNow = s.memory.urgentStep(v.now, s.checkpoints)
}

// isReleased reports whether a node that has failed or wants to leave may exit: no member needs it, and it need
// not save.
func (v *view) isReleased(n *nodeState) bool {
	hb := n.heartbeat
	if hb.Error != "" {
		return !v.holdsUnsavedState(n) && !v.mayHaveCorrupted(&hb)
	}

	if !hb.Leaving || v.job.Roster.Has(hb.ID) {
		return false
	}
	if !v.job.HasTrained(hb.ID) {
		return true
	}

	// The node is a former member, whose state the store or the present members may still need.
	isSaved := hb.Step <= v.memory.savedStep
	if isSaved && !slices.ContainsFunc(v.members(), v.trains) {
		return true
	}

	isStopping := v.job.Stop != nil || v.allLeave()
	return !isStopping && roster.Released(hb.ID, v.job.Roster, v.rosterHeartbeats(v.nodes))
}

// followers returns the nodes that have to keep up with the members' steps, in order to join.
func (v *view) followers() []job.NodeID {
	return roster.Followers(v.now, v.job.Roster, v.rosterHeartbeats(v.accepted()), v.policy())
}

// saveDue reports whether a checkpoint is due by the recipe's save_minutes, or because the next roster needs one.
func (v *view) saveDue() bool {
	isRequested := v.memory.saveFrom > v.memory.savedStep
	if !isRequested && roster.NeedsCheckpoint(v.now, v.job.Roster, v.rosterHeartbeats(v.accepted()), v.policy()) {
		return true
	}

	every := time.Duration(v.spec.SaveMinutes * float64(time.Minute))
	return every > 0 && v.now.Sub(v.memory.lastSave) >= every
}

// stepOf returns the last step that a node has finished. A node that was never a member could report any step, so its
// step is capped at that of the last checkpoint.
func (v *view) stepOf(hb *wire.NodeHeartbeat) uint64 {
	if hb.Step <= v.memory.savedStep || v.job.HasTrained(hb.ID) {
		return hb.Step
	}
	return v.memory.savedStep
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
	b := roster.Heartbeat{
		ID:              hb.ID,
		Name:            hb.Name,
		Addr:            hb.Addr,
		Roster:          hb.Roster,
		Step:            v.stepOf(hb),
		Failed:          hb.Failed,
		Ready:           hb.Ready,
		Leaving:         hb.Leaving,
		Finished:        hb.Finished,
		Devices:         int(hb.DeviceCount),
		JoinAfter:       hb.JoinAfter,
		Suspects:        hb.Suspects,
		Fingerprint:     hb.Fingerprint,
		Following:       hb.Following,
		Unreachable:     hb.Unreachable,
		UnreachableFrom: hb.UnreachableFrom,
		NeedsPause:      hb.NeedsPause,
		LastSeen:        n.lastSeen,
		ReadySince:      n.readySince,
		FailedSince:     n.failedSince,
		Disconnected:    n.disconnected,
		Broken:          hb.Error != "",
		Stalled:         hb.Stalled,
		CannotStore:     hb.AwaitsSave && hb.StoreError != "",
	}

	// Balance the lanes by speed only in a cluster. The nodes of a local run share one host, where it would not help.
	if v.canGetNodes {
		b.Pace = hb.Pace
	}
	return b
}

// newJobInfo returns what a node must know of a job. Until the leader has claimed the job's HEAD, the result omits the
// data and the identity, so the node can compile the model, but cannot train yet.
func newJobInfo(j *ledger.Job) *wire.JobInfo {
	i := j.Info
	info := &wire.JobInfo{
		ID:         j.ID,
		Submission: j.Submission,
		Spec:       i.Spec,
		Store:      i.Store,
		Model:      i.Model,
		BaseHash:   i.BaseHash,
		Memory:     j.Scheduling.Memory,

		DeviceSettings: j.DeviceSettings(),
	}

	if j.Incarnation > 0 {
		info.Identity = i.Identity
		info.DataHash = i.DataHash
		info.Steps = i.Steps
		info.Generation = j.Generation
	}
	return info
}
