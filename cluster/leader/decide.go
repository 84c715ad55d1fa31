package leader

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"carillon/cluster/api"
	"carillon/cluster/ledger"
	"carillon/internal/errcode"
	"carillon/internal/timeouts"
	"carillon/job"
	"carillon/train/roster"
)

// This file holds the leader's decision rules. A rule is a pure function from a view of a job to a decision: it reads
// no clock, takes no lock and does not log. To add one, list it in the variable rules, and add a case to decide_test.go.
// Instructions to nodes that need no ledger entry are decided in heartbeat.go.

// view is a read-only snapshot of all that the leader knows about a job, its nodes and the machines.
type view struct {
	now         time.Time
	job         *ledger.Job
	spec        job.Spec // zero: the job has no spec yet
	specErr     error    // why the spec cannot be decoded
	memory      leaderMemory
	nodes       []*nodeState // the job's nodes, sorted by id
	machines    machineTable
	strikes     map[string][]ledger.Strike    // keyed by the machine's name
	recorded    []job.NodeID                  // see ledger.State.RecordedStrikes
	clock       time.Time                     // the ledger's own time, which stands still while there is no leader
	permanent   bool                          // whether machines are added and repaired over time, so that jobs wait for them
	maxWait     time.Duration                 // see Config.MaxWait
	canGetNodes bool                          // whether a machine could start another node, now or later
	assigned    map[job.NodeID]api.Assignment // the job that the scheduler has given to each machine, by machine id
}

// leaderMemory is what the leader knows of a job that is neither in the ledger
// nor in a heartbeat. The next leader rebuilds it.
type leaderMemory struct {
	jobSince time.Time // when this leader started the job's storeWorker and metricsWorker

	storeOpened  bool      // whether HEAD was read, and this ledger has claimed the store
	headRead     time.Time // when HEAD was read last
	headChanged  time.Time // when this leader first saw HEAD at savedStep
	committed    time.Time // when this leader last saw HEAD advance; zero if the checkpoint is older than its term
	savedStep    uint64    // step of the checkpoint that HEAD points to
	evalDue      bool      // whether the checkpoint of savedStep lacks its evaluation
	verifiedStep uint64    // step of a checkpoint that a node reported as damaged, but the leader found intact

	lastSave      time.Time // when a checkpoint was last requested or saved
	saveFrom      uint64    // Rank 0 is asked for a checkpoint of a step >= saveFrom.
	emergencyFrom uint64    // first step whose checkpoint is urgent, because machines are about to be preempted
	saveNow       uint64    // All members are asked for an immediate checkpoint of a step >= saveNow.
	lastNotice    time.Time // when a member with a large state was last asked to leave, as before a preemption

	obstacle obstacle // why the nodes were last told not to wait for a checkpoint

	rollback  lasting      // how long a rollback has been due, because a node computes wrong results
	followers []job.NodeID // nodes that are applying the members' steps in order to join them
	stopping  lasting      // how long the job has been stopping
	unwritten lasting      // how long steps have been waiting for metrics.jsonl while none was written
	crashing  lasting      // how long the job has had crashBudget repeated crashes
	waits     waits
	machines  machineHistory

	// needsUpgrade is true if another version has submitted the job. Its nodes get no orders until the ledger has the upgrade.
	needsUpgrade bool
	// hasLostHead is true if the job's HEAD belongs to a different run. The job then fails without a rollback.
	hasLostHead bool
	// fault says why the job must end. It is nil if the job can continue.
	fault error
}

// settledStep returns the step that nodes are told is saved. It is savedStep, or savedStep-1 if that checkpoint lacks
// its evaluation. The lower number makes the nodes evaluate the step and save it again.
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
	failOnMemberError,
	endWhenComplete,
	failAfterMaxWait,
	stopAtTimeLimit,
	stopWhenAllLeave,
	endWhenStopped,
	failOnCrashes,
	suspendWhenAllLost,
	failOnStartErrors,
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
const metricsTimeout = 2 * gapTimeout

const waitingForMetrics = "the last steps are being written to metrics.jsonl"

// afterMetrics delays the end of the job until metrics.jsonl has all steps. It waits at most metricsTimeout,
// because the disk may hang.
func (v *view) afterMetrics(d decision) decision {
	ends := d.entry != nil && d.entry.End != nil
	if ends && v.memory.unwritten.holds() && v.memory.unwritten.duration(v.now) < metricsTimeout {
		return decision{reason: waitingForMetrics}
	}
	return d
}

// failOnFault ends the job if only a person can help: two nodes have different digests,
// another ledger has claimed its checkpoints, or its spec cannot be decoded.
func failOnFault(v *view) decision { return v.fail(cmp.Or(v.memory.fault, v.specErr)) }

// fail returns the decision to end the job with err. If err is nil, it decides nothing.
func (v *view) fail(err error) decision {
	if err == nil {
		return decision{}
	}

	end := &ledger.End{Step: v.job.SavedStep()}
	end.ErrorCode, end.Error = errcode.Split(err)
	return decision{entry: &ledger.Entry{End: end}, reason: end.Error}
}

// isPlanned reports whether a node is about to join with a planned roster, but has not switched to it yet. Such a node
// is listed as a member, although the switch may never happen.
func (v *view) isPlanned(n *nodeState) bool {
	r := v.job.Roster
	return n.heartbeat.Roster != r.Number && r.IsJoiner(n.heartbeat.ID)
}

// endWhenComplete ends the job when its last step is saved.
func endWhenComplete(v *view) decision {
	saved := v.memory.savedStep
	last := v.lastStep()
	if !v.isClaimed() || last == 0 || v.memory.settledStep() < last {
		return decision{}
	}

	reason := fmt.Sprintf("step %d of %d is saved", saved, v.job.Info.Steps)
	stopsEarly := v.spec.StopsEarly(v.job.BestSoFar.Since)
	if stopsEarly && last < v.job.Info.Steps {
		reason += fmt.Sprintf(", and the validation loss has not improved since step %d", v.job.BestSoFar.Best.Step)
	}

	end := &ledger.End{Step: saved, Paused: !stopsEarly && saved < v.job.Info.Steps}
	return decision{entry: &ledger.Entry{End: end}, reason: reason}
}

// isClaimed reports whether the ledger has claimed the job's HEAD, and this leader has read it.
func (v *view) isClaimed() bool { return v.job.Incarnation > 0 && v.memory.storeOpened }

// lastStep returns the step after which the job is complete, or 0 if that is not known yet. With early stopping it is
// the step of the evaluation that has triggered the stop, so the result does not depend on timing.
func (v *view) lastStep() uint64 {
	if best := v.job.BestSoFar; v.job.Incarnation > 0 && v.spec.StopsEarly(best.Since) {
		return best.Step
	}
	return v.spec.LastStep(v.job.Info.Steps)
}

// awaitIntactCheckpoint holds back new rosters while the newest checkpoint is damaged, and the storeWorker is looking
// for an intact one.
func awaitIntactCheckpoint(v *view) decision {
	if !v.needsOlderCheckpoint() {
		return decision{}
	}
	return decision{reason: fmt.Sprintf("the checkpoint of step %d is damaged: looking for the newest intact one", v.memory.savedStep)}
}

// needsOlderCheckpoint reports whether the job may have to go back to an older checkpoint: a node has reported the
// newest one as damaged, and no node has the state of that step or a later one in memory.
func (v *view) needsOlderCheckpoint() bool {
	saved := v.memory.savedStep
	damaged := false

	for _, n := range v.nodes {
		hb := n.heartbeat
		if !v.alive(n) || !v.mayTrain(hb) {
			continue
		}
		if hb.Ready && hb.Step >= saved {
			return false
		}
		if hb.DamagedStep == saved {
			damaged = true
		}
	}

	isUnverified := saved > 0 && saved != v.memory.verifiedStep
	return damaged && isUnverified && v.job.End == nil
}

// changeRoster records the roster that roster.Next chooses from the nodes that may train. If it is the first roster in
// which a member's fingerprint differs from the job's, the job is first marked as mixed, which means not reproducible.
func changeRoster(v *view) decision {
	if v.job.Incarnation == 0 || v.spec.Lanes == 0 { // The store or the recipe is not known yet.
		return decision{}
	}

	next, reason := roster.Next(v.now, v.job.Roster, v.rosterHeartbeats(v.accepted()), v.policy())
	if next.Number == v.job.Roster.Number {
		return decision{reason: reason}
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
		Incarnation:      v.job.Incarnation,
		Lanes:            s.Lanes,
		Nodes:            s.Nodes,
		MinNodes:         s.MinNodes,
		MaxNodes:         s.MaxNodes,
		HeartbeatTimeout: timeouts.Network,
		SuspectTimeout:   timeouts.Suspect,
		JoinWait:         joinWait,
		Saved:            v.memory.settledStep(),
		SavedAt:          v.memory.committed,
	}

	if n := v.assignedNodes(); n > 0 {
		p.Nodes = max(s.MinNodes, min(s.Nodes, n))
	}
	if !s.Mixed {
		p.Fingerprint = v.job.Fingerprint.Hash
	}
	return p
}

func (v *view) alive(n *nodeState) bool { return n.alive(v.now) }

// errorOf returns the error in the heartbeat of a node, prefixed with its sender's name.
func (n *nodeState) errorOf(name string) error {
	return errcode.New(n.heartbeat.ErrorCode, name+": "+n.heartbeat.Error)
}
