package leader

import (
	"fmt"
	"slices"
	"time"

	"carillon/cluster/wire"
	"carillon/internal/errcode"
)

// This file decides what happens when devices fail, hang or compute wrong results. Its functions are pure (see decide.go).
//
// To detect wrong results, each device computes a fixed test batch at every checkpoint, and compares the output with
// the one from its start. If they differ, all steps since the device's last passed test may be corrupted.

// trains reports whether a node is alive and has not failed.
func (v *view) trains(n *nodeState) bool { return v.alive(n) && n.heartbeat.Error == "" }

// corruptingNode returns a node whose wrong results may have corrupted the training state, or nil. If there are
// several, it returns the one that affects the earliest step.
func (v *view) corruptingNode() (first *nodeState) {
	for _, n := range v.nodes {
		if !v.mayHaveCorrupted(&n.heartbeat) {
			continue
		}
		if first == nil || n.heartbeat.Untested < first.heartbeat.Untested {
			first = n
		}
	}
	return first
}

// mayHaveCorrupted reports whether a node was caught computing wrong results, and has contributed to steps since its
// last passed test. hb.Untested is the first of these steps, or 0 if there is none.
func (v *view) mayHaveCorrupted(hb *wire.NodeHeartbeat) bool {
	return hb.ErrorCode == errcode.WrongResults && hb.Untested > 0 && v.speaksForJob(*hb)
}

// rollbackTimeout is how long a rollback may take, unless the cluster is permanent. It is long, because the leader
// reads the checkpoint to which the job goes back.
const rollbackTimeout = 15 * time.Minute

// awaitRollback holds back further decisions while the storeWorker rolls back steps that may be corrupted. It fails the
// job after rollbackTimeout, unless the cluster is permanent.
func awaitRollback(v *view) decision {
	n := v.corruptingNode()
	switch {
	case n == nil || v.memory.hasLostHead:
		return decision{}
	case v.memory.rollback.duration(v.now) > rollbackTimeout && !v.permanent:
		return v.fail(fmt.Errorf("%w; the job could not go back in the store: restore a checkpoint before step %d, and resume it",
			n.errorOf(n.heartbeat.Name), n.heartbeat.Untested))
	}
	return decision{reason: fmt.Sprintf("%s computes wrong results: going back before step %d", n.heartbeat.Name, n.heartbeat.Untested)}
}

// isTestedOrExempt reports whether the checkpoint of a step can be trusted enough to commit it. Normally all members
// must first pass a test batch. An emergency checkpoint, or one that a failed node is saving, does not wait for that
// (cluster/PROTOCOL.md#a-checkpoint-waits-for-the-test-batch).
func (v *view) isTestedOrExempt(step uint64) bool {
	if v.corruptingNode() != nil {
		return false
	}

	isOffered := func(n *nodeState) bool { return n.heartbeat.Step == step && v.holdsUnsavedState(n) }
	return v.isEmergency(step) || slices.ContainsFunc(v.nodes, isOffered) || v.havePassed(step)
}

// havePassed reports whether every healthy member has computed the given step, and has passed a test batch since.
func (v *view) havePassed(step uint64) bool {
	for _, n := range v.members() {
		hb := &n.heartbeat
		isUntested := hb.Untested > 0 && hb.Untested <= step
		if v.trains(n) && (hb.Step < step || isUntested) {
			return false
		}
	}
	return true
}

// isEmergency reports whether the checkpoint of a step is urgent, because the job is stopping or machines may be preempted.
func (v *view) isEmergency(step uint64) bool {
	if v.job.Stop != nil {
		return true
	}

	from := v.memory.emergencyFrom
	return from > v.memory.savedStep && step >= from && step < v.lastStep()
}

// members returns the nodes of the roster. It omits those that a planned roster adds, until they have switched to it,
// because the switch may never happen.
func (v *view) members() []*nodeState {
	isMember := memberSet(v.job)
	return slices.DeleteFunc(slices.Clone(v.nodes), func(n *nodeState) bool { return !isMember[n.heartbeat.ID] || v.isPlanned(n) })
}

// failOnMemberError ends the job if a member has failed, and nothing else could run the step
// (cluster/PROTOCOL.md#a-node-whose-device-fails-saves).
func failOnMemberError(v *view) decision {
	for _, n := range v.nodes {
		hb := &n.heartbeat
		hasFailed := hb.Error != "" && v.job.Roster.Has(hb.ID) && !v.isPlanned(n) && !v.isOutdated(*hb)
		if hasFailed && !v.holdsUnsavedState(n) && !v.canContinueAfter(n) {
			return v.fail(n.errorOf(string(hb.ID)))
		}
	}
	return decision{}
}

// canContinueAfter reports whether the job can go on after a member has failed. The error alone often does not tell
// whether the machine or the job is at fault. So in a cluster, members on other machines get to repeat the step. If
// the job is at fault, they soon fail too, and the job ends then.
func (v *view) canContinueAfter(failed *nodeState) bool {
	code := failed.heartbeat.ErrorCode
	trainsElsewhere := func(n *nodeState) bool { return v.trains(n) && n.machine() != failed.machine() }

	switch {
	case code == errcode.DeviceHung:
		return true
	case !v.canGetNodes:
		return false
	case code == errcode.WrongResults || slices.ContainsFunc(v.members(), trainsElsewhere):
		return true
	case v.permanent && causeOf(code) != causeJob:
		return true
	default:
		return code == errcode.DeviceFailed && v.hasUntriedMachine(failed.heartbeat.Step)
	}
}

// hasUntriedMachine reports whether another machine could take over: one whose device has not failed at the given step.
func (v *view) hasUntriedMachine(step uint64) bool {
	tried := map[string]bool{}
	for _, n := range v.nodes {
		if n.heartbeat.ErrorCode == errcode.DeviceFailed && n.heartbeat.Step == step {
			tried[n.machine()] = true
		}
	}

	return slices.ContainsFunc(v.eligibleMachines(), func(m *machineState) bool { return !tried[m.name] && v.machineError(m) == "" })
}

// holdsUnsavedState reports whether a failed node must stay to save its state. That is so if it can still upload the
// state, and neither the store nor a healthy node has one as new.
func (v *view) holdsUnsavedState(failed *nodeState) bool {
	hb := &failed.heartbeat
	canSaveNewStep := hb.StoreError == "" && hb.Step > v.memory.savedStep
	if hb.Error == "" || !canSaveNewStep {
		return false
	}

	isLastState := func(c wire.StoredChunk) bool { return c.Index == wire.FullState && c.Step == hb.Step }
	offersState := slices.ContainsFunc(hb.Chunks, isLastState) && v.alive(failed) && v.speaksForJob(*hb)

	isHealthyHolder := func(n *nodeState) bool {
		return n.heartbeat.Step >= hb.Step && v.trains(n) && v.speaksForJob(n.heartbeat)
	}
	return offersState && !slices.ContainsFunc(v.nodes, isHealthyHolder)
}

// awaitEmergencyCheckpoint holds back new rosters while a failed node saves its state. A roster that began now would
// start from an older checkpoint, and the steps since then would be lost.
func awaitEmergencyCheckpoint(v *view) decision {
	return decision{reason: v.savingFailedNode()}
}

// savingFailedNode says which failed node is saving its state, or "".
func (v *view) savingFailedNode() string {
	i := slices.IndexFunc(v.nodes, v.holdsUnsavedState)
	if i < 0 {
		return ""
	}

	hb := &v.nodes[i].heartbeat
	return fmt.Sprintf("step %d of %s is being saved", hb.Step, hb.Name)
}
