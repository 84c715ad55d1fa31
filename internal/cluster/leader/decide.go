package leader

import (
	"fmt"
	"slices"
	"time"

	"carillon/cluster/api"
	"carillon/cluster/ledger"
	"carillon/internal/errcode"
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
	machines         machineTable
	strikes          map[string][]ledger.Strike    // by machine
	clock            time.Time                     // now, on the ledger's clock
	permanent        bool                          // see Config
	canGetNodes      bool                          // a machine could start another node, now or later
	assigned         map[job.NodeID]api.Assignment // by machine
	heartbeatTimeout time.Duration
}

// leaderMemory is what the leader knows of a job that is neither in the ledger
// nor in a heartbeat. The next leader rebuilds it.
type leaderMemory struct {
	jobSince      time.Time    // when its workers began
	storeOpened   bool         // HEAD was read, and this ledger has claimed the store
	headRead      time.Time    // when HEAD was read last
	headChanged   time.Time    // when this leader first saw HEAD name savedStep
	savedStep     uint64       // HEAD names the checkpoint of this step
	evalDue       bool         // the checkpoint of savedStep lacks its evaluation
	verifiedStep  uint64       // the leader has verified the checkpoint of this step
	lastSave      time.Time    // when a checkpoint was last requested or saved
	saveFrom      uint64       // rank 0 is asked for a checkpoint of this step or a later one
	emergencyFrom uint64       // saveFrom or saveNow, if machines are about to go
	saveNow       uint64       // all members are asked to save this step at once
	lastNotice    time.Time    // when a member with a large state was last asked to leave
	rollback      lasting      // a node computes wrongly, and the job has not gone back yet
	followers     []job.NodeID // see roster.Followers
	stopping      lasting      // the job is being stopped
	unwritten     lasting      // there are steps that metrics.jsonl lacks
	machines      machineHistory
	struck        []job.NodeID // the last strikes that this leader has recorded, which may have been cleared since
	hasLostHead   bool         // with fault: the checkpoints are another run's, so this job cannot go back in them
	fault         error        // why the job must end; nil: it can continue
}

// settledStep returns the newest step that is saved with all that belongs to it. Nodes are told
// only this step, so they evaluate a checkpoint that lacks its evaluation, and save it again.
func (m leaderMemory) settledStep() uint64 {
	if m.evalDue {
		return m.savedStep - 1
	}
	return m.savedStep
}

// decision is the next entry for the ledger, and why. If entry is nil, nothing is decided,
// and reason says what the leader waits for.
type decision struct {
	entry  *ledger.Entry
	reason string
}

// rules are evaluated in this order, until one returns an entry or a reason to wait.
var rules = []func(*view) decision{
	recordStrike,
	awaitRollback,
	failOnFault,
	failOnFullStore,
	failOnRepeatedFault,
	failOnMemberError,
	endWhenComplete,
	countEvaluation,
	stopAtTimeLimit,
	stopWhenAllLeave,
	endWhenStopped,
	suspendWhenAllLost,
	failOnStartErrors,
	failWithoutMachines,
	setFingerprint,
	recordKind,
	fireDrill,
	awaitIntactCheckpoint,
	awaitEmergencyCheckpoint,
	changeRoster,
}

// decide returns what the leader does next.
func decide(v *view) decision {
	if v.job.End != nil {
		return decision{}
	}
	for _, rule := range rules {
		if d := rule(v); d != (decision{}) {
			return v.afterMetrics(v.afterLastTests(d))
		}
	}
	return decision{}
}

// metricsTimeout is how long the end of a job waits for metrics.jsonl.
const metricsTimeout = 5 * time.Second

const waitingForMetrics = "the last steps are being written to metrics.jsonl"

// afterMetrics delays the end of the job until metrics.jsonl has all steps, but not forever:
// its disk may hang.
func (v *view) afterMetrics(d decision) decision {
	ends := d.entry != nil && d.entry.End != nil
	if ends && v.memory.unwritten.holds() && v.memory.unwritten.duration(v.now) < metricsTimeout {
		return decision{reason: waitingForMetrics}
	}
	return d
}

// failOnFault ends the job if only a person can help: two nodes have different digests,
// or another ledger has claimed its checkpoints.
func failOnFault(v *view) decision { return v.fail(v.memory.fault) }

// fail ends the job with an error, unless that is nil.
func (v *view) fail(err error) decision {
	if err == nil {
		return decision{}
	}
	end := &ledger.End{Step: v.job.SavedStep()}
	end.ErrorCode, end.Error = errcode.Split(err)
	return decision{entry: &ledger.Entry{End: end}, reason: end.Error}
}

// isPlanned reports whether a node is a member only of a planned roster, which may never begin.
func (v *view) isPlanned(n *nodeState) bool {
	r := v.job.Roster
	return n.heartbeat.Roster != r.Number && r.IsJoiner(n.heartbeat.ID)
}

// endWhenComplete ends the job when its last step is saved.
func endWhenComplete(v *view) decision {
	saved, last := v.memory.savedStep, v.lastStep()
	if !v.isClaimed() || last == 0 || v.memory.settledStep() < last {
		return decision{}
	}
	reason := fmt.Sprintf("step %d of %d is saved", saved, v.job.Info.Steps)
	stopsEarly := v.spec.StopsEarly(v.job.BestSoFar.Since)
	if stopsEarly && last < v.job.Info.Steps {
		reason += fmt.Sprintf(", and the validation loss has not improved since step %d", v.job.BestSoFar.Best.Step)
	}
	return decision{entry: &ledger.Entry{End: &ledger.End{Step: saved, Paused: !stopsEarly && saved < v.job.Info.Steps}}, reason: reason}
}

// isClaimed reports whether the ledger and this leader know what the store has of the job.
func (v *view) isClaimed() bool { return v.job.Incarnation > 0 && v.memory.storeOpened }

// lastStep returns the step after which the job is complete; 0 if that is not known yet. Early
// stopping makes an evaluation's step the last one, so it is the same in every run.
func (v *view) lastStep() uint64 {
	if best := v.job.BestSoFar; v.job.Incarnation > 0 && v.spec.StopsEarly(best.Since) {
		return best.Step
	}
	return v.spec.LastStep(v.job.Info.Steps)
}

// countEvaluation records the next evaluation, from which the best state is
// chosen. After an early stop none counts.
func countEvaluation(v *view) decision {
	best := v.job.BestSoFar
	if v.job.Incarnation == 0 || v.spec.StopsEarly(best.Since) {
		return decision{}
	}
	for _, n := range v.nodes {
		if e := n.heartbeat.Eval; e != nil && e.Step > best.Step && v.speaksForJob(n.heartbeat) &&
			v.spec.CountsForBest(e.Step, v.job.Info.Steps) {
			return decision{entry: &ledger.Entry{Eval: e}, reason: fmt.Sprintf("step %d was evaluated", e.Step)}
		}
	}
	return decision{}
}

// canCommit reports whether HEAD may move to the checkpoint of an evaluated step. If the evaluation
// counts for the best state, the ledger must have it before. A new leader gets it soon:
// each heartbeat contains the node's last evaluation.
func canCommit(j *ledger.Job, s job.Spec, step uint64) bool {
	return !s.CountsForBest(step, j.Info.Steps) || j.BestSoFar.Step >= step
}

// awaitIntactCheckpoint starts no roster while the leader looks for a checkpoint from which
// its members can start.
func awaitIntactCheckpoint(v *view) decision {
	if !v.needsOlderCheckpoint() {
		return decision{}
	}
	return decision{entry: nil, reason: fmt.Sprintf("the checkpoint of step %d is damaged: looking for the newest intact one", v.memory.savedStep)}
}

// needsOlderCheckpoint reports whether a node cannot read the newest checkpoint, and no node
// has a state that is as new.
func (v *view) needsOlderCheckpoint() bool {
	saved := v.memory.savedStep
	damaged := false
	for _, n := range v.nodes {
		switch hb := n.heartbeat; {
		case !v.alive(n) || !v.mayTrain(hb):
		case hb.Ready && hb.Step >= saved:
			return false
		case hb.DamagedStep == saved:
			damaged = true
		}
	}
	return damaged && saved > 0 && saved != v.memory.verifiedStep && v.job.End == nil
}

// changeRoster follows roster.Next. Nodes that are refused do not take part.
func changeRoster(v *view) decision {
	if v.job.Incarnation == 0 || v.spec.Lanes == 0 { // the store or the recipe is not known yet
		return decision{}
	}
	next, reason := roster.Next(v.now, v.job.Roster, v.rosterHeartbeats(v.accepted()), v.policy())
	if next.Number == v.job.Roster.Number {
		return decision{entry: nil, reason: reason}
	}
	if n := v.otherBackend(next); n != nil && !v.job.Mixed {
		reason = fmt.Sprintf("%s computes different bits: the result will not be reproducible", n.heartbeat.ID)
		return decision{entry: &ledger.Entry{Mix: &ledger.Mix{}}, reason: reason}
	}
	return decision{entry: &ledger.Entry{Roster: &next}, reason: reason}
}

// otherBackend returns a member of r whose fingerprint is not the job's, or nil.
func (v *view) otherBackend(r roster.Roster) *nodeState {
	for _, n := range v.nodes {
		if hb := &n.heartbeat; hb.Ready && hb.Fingerprint != v.job.Fingerprint.Hash && r.Has(hb.ID) {
			return n
		}
	}
	return nil
}

// accepted returns the nodes that may take part in the job.
func (v *view) accepted() []*nodeState {
	return slices.DeleteFunc(slices.Clone(v.nodes), func(n *nodeState) bool { return !v.mayTrain(n.heartbeat) })
}

// policy returns the job's settings for roster.Next.
func (v *view) policy() roster.Policy {
	s := v.spec
	p := roster.Policy{
		Incarnation: v.job.Incarnation, Lanes: s.Lanes, Nodes: s.Nodes, MinNodes: s.MinNodes, MaxNodes: s.MaxNodes,
		HeartbeatTimeout: v.heartbeatTimeout, SuspectTimeout: min(suspectTimeout, v.heartbeatTimeout), JoinWait: joinWait,
		Saved: v.memory.settledStep(),
	}
	if n := v.assignedNodes(); n > 0 {
		p.Nodes = max(s.MinNodes, min(s.Nodes, n))
	}
	if !s.Mixed {
		p.Fingerprint = v.job.Fingerprint.Hash
	}
	return p
}

func (v *view) alive(n *nodeState) bool { return n.alive(v.now, v.heartbeatTimeout) }

// errorOf returns the error in the heartbeat of a node, prefixed with its sender's name.
func (n *nodeState) errorOf(name string) error {
	return errcode.New(n.heartbeat.ErrorCode, name+": "+n.heartbeat.Error)
}
