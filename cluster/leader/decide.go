package leader

import (
	"fmt"
	"slices"
	"time"

	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/job"
	"carillon/train/roster"
)

// This file holds the leader's rules. They are pure: no clock, no lock, no log. To add
// one, write a function, name it in rules, and add a row to the table of decide_test.go.
// What the leader only answers to a heartbeat, and does not record, is in heartbeat.go.

// view is all that a decision depends on. The rules do not modify it.
type view struct {
	now              time.Time
	job              *ledger.Job
	spec             job.Spec // zero: the recipe is not known yet
	memory           leaderMemory
	nodes            []*nodeState // the job's, by id
	machines         []*nodeState // by id
	inCluster        bool         // as opposed to carillon train
	othersWait       bool         // other jobs are queued
	heartbeatTimeout time.Duration
}

// leaderMemory is what the leader knows of its current job that is neither in the ledger
// nor in a heartbeat. The next leader finds it out again.
type leaderMemory struct {
	jobSince    time.Time // when it became the current job
	storeOpened bool      // HEAD was read, and this ledger has claimed the store
	headRead    time.Time // when HEAD was read last
	savedStep   uint64    // HEAD names the checkpoint of this step
	wholeStep   uint64    // the leader has verified the checkpoint of this step
	lastSave    time.Time // when a checkpoint was last requested or saved
	saveNow     bool      // ask rank 0 for a checkpoint
	unwritten   lasting   // there are steps that metrics.jsonl lacks
	fault       string    // why the job must end, "" if it can go on
}

// decision is the next entry for the ledger, and why. If entry is nil, nothing is decided,
// and reason says what the leader waits for.
type decision struct {
	entry  *ledger.Entry
	reason string
}

// rules are asked in this order, until one returns an entry or a reason to wait.
var rules = []func(*view) decision{
	failOnFault,
	failOnMemberError,
	failOnStartErrors,
	endWhenComplete,
	suspendWithoutNodes,
	endWhenStopped,
	setFingerprint,
	fireDrill,
	stopEarly,
	countEvaluation,
	stopWhenAllLeave,
	awaitWholeCheckpoint,
	changeRoster,
}

// decide returns what the leader does next.
func decide(v *view) decision {
	if v.job.End != nil {
		return decision{}
	}
	for _, rule := range rules {
		if d := rule(v); d != (decision{}) {
			return v.afterMetrics(d)
		}
	}
	return decision{}
}

// metricsTimeout is how long the end of a job waits for metrics.jsonl.
const metricsTimeout = 5 * time.Second

// afterMetrics delays the end of the job until metrics.jsonl has all steps, but not for ever:
// its disk may hang.
func (v *view) afterMetrics(d decision) decision {
	if ends := d.entry != nil && d.entry.End != nil; ends && v.memory.unwritten.holds() && v.memory.unwritten.duration(v.now) < metricsTimeout {
		return decision{reason: "the last steps are being written to metrics.jsonl"}
	}
	return d
}

// failOnFault ends the job if only a person can help: two nodes have different digests,
// the store is full, or another ledger has claimed it.
func failOnFault(v *view) decision { return fail(v.memory.fault) }

// fail ends the job with an error, unless that is "".
func fail(reason string) decision {
	if reason == "" {
		return decision{}
	}
	return decision{&ledger.Entry{End: &ledger.End{Error: reason}}, reason}
}

// failOnMemberError ends the job if a member has failed and no other one is left. In a cluster
// the machine may be at fault, so members on other machines first repeat the step without it. If
// the job is at fault, they soon fail, too.
func failOnMemberError(v *view) decision {
	members := slices.DeleteFunc(slices.Clone(v.nodes), func(n *nodeState) bool {
		return !v.job.Roster.Has(n.heartbeat.ID) || v.isPlanned(n)
	})
	for _, failed := range members {
		goesOn := func(n *nodeState) bool {
			return v.inCluster && v.alive(n) && n.heartbeat.Error == "" && n.machine() != failed.machine()
		}
		if failed.heartbeat.Error != "" && !slices.ContainsFunc(members, goesOn) {
			return fail(failed.errorText())
		}
	}
	return decision{}
}

// isPlanned reports whether a node is a member only of a planned roster, which may never begin.
func (v *view) isPlanned(n *nodeState) bool {
	r := v.job.Roster
	return r.IsJoiner(n.heartbeat.ID) && n.heartbeat.Roster != r.Number
}

// endWhenComplete ends the job when its last step is saved.
func endWhenComplete(v *view) decision {
	saved, steps := v.memory.savedStep, v.job.Info.Steps
	if !v.memory.storeOpened || steps == 0 || saved < steps {
		return decision{}
	}
	return decision{&ledger.Entry{End: &ledger.End{Step: saved}}, fmt.Sprintf("step %d of %d is saved", saved, steps)}
}

// suspendWithoutNodes keeps a cluster's job that stopped only because all its nodes left.
// It continues when other nodes come.
func suspendWithoutNodes(v *view) decision {
	if !v.inCluster || !v.stoppedAndSaved() || v.job.Stop.Reason != allLeavingReason || v.memory.savedStep >= v.job.Info.Steps {
		return decision{}
	}
	return decision{&ledger.Entry{Suspend: &ledger.Suspend{}}, fmt.Sprintf("all nodes have left, step %d is saved", v.memory.savedStep)}
}

// endWhenStopped ends a stopped job when its last step is saved.
func endWhenStopped(v *view) decision {
	if !v.stoppedAndSaved() {
		return decision{}
	}
	saved := v.memory.savedStep
	return decision{&ledger.Entry{End: &ledger.End{Step: saved}}, fmt.Sprintf("stopped (%s), step %d is saved", v.job.Stop.Reason, saved)}
}

// stoppedAndSaved reports whether a stopped job can end now: each member has finished and
// its last step is saved, or no node will come back.
func (v *view) stoppedAndSaved() bool {
	saved, last := v.memory.savedStep, v.job.LastCheckpoint
	if v.job.Stop == nil || !v.memory.storeOpened || last != nil && last.Step > saved { // complete, but HEAD does not name it yet
		return false
	}
	isDone := func(n *nodeState) bool { return n.heartbeat.Finished && n.heartbeat.Step <= saved || v.isPlanned(n) }
	return v.allMembers(isDone) || !slices.ContainsFunc(v.nodes, v.mayReturn)
}

// returnTimeout is how long the end of a stopped job waits for a silent node: it may be on a busy
// machine, and has steps that are not saved.
const returnTimeout = 30 * time.Second

// mayReturn reports whether a node is alive, or only silent for now.
func (v *view) mayReturn(n *nodeState) bool { return n.alive(v.now, returnTimeout) }

// setFingerprint records the first backend fingerprint that a node reports, unless the node
// is refused. All nodes of the job must match it.
func setFingerprint(v *view) decision {
	if v.job.Fingerprint.Hash != "" {
		return decision{}
	}
	for _, n := range v.nodes {
		if hb := n.heartbeat; hb.Fingerprint != "" && v.refusal(hb) == "" {
			f := &ledger.Fingerprint{Hash: hb.Fingerprint, Node: hb.ID, Host: hb.Host}
			return decision{&ledger.Entry{Fingerprint: f}, fmt.Sprintf("%s is the first node, with backend fingerprint %.16s", f.Node, f.Hash)}
		}
	}
	return decision{}
}

// stopEarly stops the job if the held-out loss has not improved for too long.
func stopEarly(v *view) decision {
	if v.job.Stop != nil || !v.spec.LoadBestModelAtEnd || !v.spec.StopsEarly(v.job.BestSoFar.Since) {
		return decision{}
	}
	return stop(fmt.Sprintf("no lower held-out loss since step %d", v.job.BestSoFar.Best.Step))
}

func stop(reason string) decision {
	return decision{&ledger.Entry{Stop: &ledger.Stop{Reason: reason}}, reason}
}

// countEvaluation records the next evaluation, from which load_best_model_at_end chooses
// the best state. After an early stop none counts.
func countEvaluation(v *view) decision {
	best := v.job.BestSoFar
	if v.job.Incarnation == 0 || v.spec.StopsEarly(best.Since) {
		return decision{}
	}
	for _, n := range v.nodes {
		if e := n.heartbeat.Eval; e != nil && v.job.HasTrained(n.heartbeat.ID) && e.Step > best.Step && v.spec.CountsForBest(e.Step, v.job.Info.Steps) {
			return decision{&ledger.Entry{Eval: e}, fmt.Sprintf("step %d was evaluated", e.Step)}
		}
	}
	return decision{}
}

// canCommit reports whether HEAD may move to a step's checkpoint. If the step's evaluation
// counts for the best state, the ledger must have it before. A new leader gets it soon:
// each heartbeat contains the node's last evaluation.
func canCommit(j *ledger.Job, s job.Spec, step uint64) bool {
	switch {
	case !s.CountsForBest(step, j.Info.Steps):
		return true
	case s.StopsEarly(j.BestSoFar.Since):
		return j.Stop != nil // the stop must be in the ledger before the checkpoint
	}
	return j.BestSoFar.Step >= step
}

// allLeavingReason is the reason of stopWhenAllLeave; suspendWithoutNodes looks for it.
const allLeavingReason = "every node is leaving"

// stopWhenAllLeave stops the job if all members of the roster were asked to leave before its end. A
// member that gives up, because it reaches no other machine for instance, is replaced instead.
func stopWhenAllLeave(v *view) decision {
	isAsked := func(n *nodeState) bool { return n.heartbeat.Leaving && !n.heartbeat.GaveUp && !n.heartbeat.Finished }
	if v.job.Stop != nil || !v.allMembers(isAsked) {
		return decision{}
	}
	return stop(allLeavingReason)
}

// awaitWholeCheckpoint starts no roster while the leader looks for a checkpoint from which
// its members can start.
func awaitWholeCheckpoint(v *view) decision {
	if !v.needsOlderCheckpoint() {
		return decision{}
	}
	return decision{nil, fmt.Sprintf("the checkpoint of step %d is damaged: looking for the newest whole one", v.memory.savedStep)}
}

// needsOlderCheckpoint reports whether a node cannot read the newest checkpoint, and no node
// has a state that is as new.
func (v *view) needsOlderCheckpoint() bool {
	saved, damaged := v.memory.savedStep, false
	for _, n := range v.nodes {
		switch hb := n.heartbeat; {
		case !v.alive(n) || v.refusal(hb) != "":
		case hb.Ready && hb.Step >= saved:
			return false
		case hb.DamagedStep == saved:
			damaged = true
		}
	}
	return damaged && saved > 0 && saved != v.memory.wholeStep && v.job.End == nil
}

// changeRoster follows roster.Next. Nodes that are refused do not take part.
func changeRoster(v *view) decision {
	if v.job.Incarnation == 0 || v.spec.Lanes == 0 { // the store or the recipe is not known yet
		return decision{}
	}
	next, reason := roster.Next(v.now, v.job.Roster, v.rosterHeartbeats(v.accepted()), v.policy())
	if next.Number == v.job.Roster.Number {
		return decision{nil, reason}
	}
	return decision{&ledger.Entry{Roster: &next}, reason}
}

// accepted returns the nodes that may take part in the job.
func (v *view) accepted() []*nodeState {
	return slices.DeleteFunc(slices.Clone(v.nodes), func(n *nodeState) bool { return v.refusal(n.heartbeat) != "" })
}

// policy returns what roster.Next must know of the job.
func (v *view) policy() roster.Policy {
	s := v.spec
	p := roster.Policy{
		Incarnation: v.job.Incarnation, Lanes: s.Lanes, Nodes: s.Nodes, MinNodes: s.MinNodes, MaxNodes: s.MaxNodes,
		HeartbeatTimeout: v.heartbeatTimeout, SuspectTimeout: min(suspectTimeout, v.heartbeatTimeout), JoinWait: joinWait,
	}
	if !s.Mixed {
		p.Fingerprint = v.job.Fingerprint.Hash
	}
	return p
}

// refusal returns why a node can never take part in the job, or "".
func (v *view) refusal(hb wire.Heartbeat) string {
	switch j, first := v.job, v.job.Fingerprint; {
	case j.End != nil && j.End.Error != "":
		return "the job has ended: " + j.End.Error
	case v.isOutdated(hb):
		return "the job went back to an older checkpoint: this node must start again"
	case hb.Identity != "" && j.Info.Identity != "" && hb.Identity != j.Info.Identity:
		return fmt.Sprintf("%s has another recipe, base model or data than this job (identity %.16s, want %.16s); start it with the same ones", hb.ID, hb.Identity, j.Info.Identity)
	case first.Hash != "" && hb.Fingerprint != "" && hb.Fingerprint != first.Hash && !v.spec.Mixed:
		return fmt.Sprintf("the compute backends of two hosts give different bits: %s on %s (fingerprint %.16s) and %s on %s (%.16s); use equal machines, or set mixed: true", first.Node, first.Host, first.Hash, hb.ID, hb.Host, hb.Fingerprint)
	}
	return ""
}

// isOutdated reports whether the job has gone back since a node loaded its state.
func (v *view) isOutdated(hb wire.Heartbeat) bool {
	return hb.Ready && hb.Generation < v.job.Generation
}

// allMembers reports whether there is a roster, and ok holds for each of its members.
func (v *view) allMembers(ok func(*nodeState) bool) bool {
	return len(v.job.Roster.Members) > 0 && !slices.ContainsFunc(v.job.Roster.Members, func(m roster.Member) bool {
		i := slices.IndexFunc(v.nodes, func(n *nodeState) bool { return n.heartbeat.ID == m.ID })
		return i < 0 || !ok(v.nodes[i])
	})
}

func (v *view) alive(n *nodeState) bool { return n.alive(v.now, v.heartbeatTimeout) }

func (n *nodeState) errorText() string {
	return fmt.Sprintf("%s: %s", n.heartbeat.ID, n.heartbeat.Error)
}
