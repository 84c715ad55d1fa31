package leader

import (
	"fmt"
	"slices"

	"carillon/cluster/wire"
	"carillon/internal/errcode"
	"carillon/job"
)

// This file holds the leader's rules for devices that fail, hang or compute wrongly. They are pure, like those in decide.go.

// strike is a node's report that its devices hang or compute wrongly.
type strike struct {
	node    job.NodeID
	devices []int // wholeNode, or the numbers of some
	weight  int
	text    string
}

const (
	// wholeNode stands for all devices of a node, or for its host.
	wholeNode = -1
	// maxStrikes is the weight at which a device is left out of the job.
	maxStrikes = 2
)

// strikeWeights leave a device out when it has hung twice, or has computed wrongly once.
var strikeWeights = map[errcode.Code]int{errcode.DeviceHung: 1, errcode.WrongResults: maxStrikes}

// strikes are those of a job. The slice is replaced, never changed, so that a view can refer to it.
type strikes []strike

// with adds what a heartbeat reports, if that is new.
func (all strikes) with(hb wire.Heartbeat) strikes {
	weight := strikeWeights[hb.ErrorCode]
	if weight == 0 || slices.ContainsFunc(all, func(s strike) bool { return s.node == hb.ID }) {
		return all
	}
	s := strike{node: hb.ID, devices: hb.BadDevices, weight: weight, text: wire.Shorten(hb.Error, maxErrorSize)}
	if len(s.devices) == 0 {
		s.devices = []int{wholeNode}
	}
	return append(slices.Clip(all), s)
}

// without forgets the strikes of a machine that has been restarted: it may have been repaired or replaced.
func (all strikes) without(machine string) strikes {
	return slices.DeleteFunc(slices.Clone(all), func(s strike) bool { return wire.MachineOf(s.node.Name()) == machine })
}

// leftOut returns the devices that the nodes of a name must not use any more, and the last reason.
func (all strikes) leftOut(name string) (devices []int, why string) {
	weights := map[int]int{}
	for _, s := range all {
		for _, d := range s.devices {
			if s.node.Name() != name || slices.Contains(devices, d) {
				continue
			}
			if weights[d] += s.weight; weights[d] >= maxStrikes {
				devices, why = append(devices, d), s.text
			}
		}
	}
	return devices, why
}

// leftOutError returns why a new node must not take part, or nil. The node that has reported the fault may still have to save.
func (v *view) leftOutError(hb wire.Heartbeat) error {
	if hb.Ready {
		return nil
	}
	devices, why := v.memory.strikes.leftOut(hb.Name)
	if !slices.Contains(devices, wholeNode) {
		return nil
	}
	return fmt.Errorf("%s is left out of this job until its machine is restarted: %s", hb.Name, why)
}

// isFailing reports whether a machine cannot run the job, and is itself at fault: it is left out, or others train.
func (v *view) isFailing(m *nodeState) bool {
	if v.machineError(m) == "" {
		return false
	}
	devices, _ := v.memory.strikes.leftOut(m.heartbeat.Name)
	return slices.Contains(devices, wholeNode) || slices.ContainsFunc(v.members(), v.trains)
}

// trains reports whether a member works.
func (v *view) trains(n *nodeState) bool { return v.alive(n) && n.heartbeat.Error == "" }

// wrongNode returns the node with the earliest step that may be wrong, or nil.
func (v *view) wrongNode() (first *nodeState) {
	for _, n := range v.nodes {
		if hb := &n.heartbeat; v.hasSpoiled(hb) && (first == nil || hb.Untested < first.heartbeat.Untested) {
			first = n
		}
	}
	return first
}

// hasSpoiled reports whether a node has computed for the job's present state, and has then turned out to compute wrongly.
func (v *view) hasSpoiled(hb *wire.Heartbeat) bool {
	return hb.ErrorCode == errcode.WrongResults && hb.Untested > 0 && v.speaksForJob(*hb)
}

// awaitRollback decides nothing while the storeWorker moves HEAD back before a step that may be wrong.
func awaitRollback(v *view) decision {
	if n := v.wrongNode(); n != nil {
		return decision{nil, fmt.Sprintf("%s computes wrong results: going back before step %d", n.heartbeat.Name, n.heartbeat.Untested)}
	}
	return decision{}
}

// isTested reports whether the checkpoint of a step may be committed, as far as the members' test batches go
// (docs/internals/protocol.md#a-checkpoint-waits-for-the-test-batch).
func (v *view) isTested(step uint64) bool {
	if v.wrongNode() != nil {
		return false
	}
	return v.isUrgent(step) || !slices.ContainsFunc(v.members(), func(n *nodeState) bool {
		hb := &n.heartbeat
		return v.trains(n) && (hb.Step < step || hb.Untested > 0 && hb.Untested <= step)
	})
}

// isUrgent reports whether the checkpoint of a step saves the work of machines that are about to go.
func (v *view) isUrgent(step uint64) bool {
	from := v.memory.urgentFrom
	return v.job.Stop != nil || from > v.memory.savedStep && step >= from && step < v.lastStep()
}

// members returns the nodes of the roster, without those of a plan that may never begin.
func (v *view) members() []*nodeState {
	isMember := memberSet(v.job)
	return slices.DeleteFunc(slices.Clone(v.nodes), func(n *nodeState) bool { return !isMember[n.heartbeat.ID] || v.isPlanned(n) })
}

// failOnMemberError ends the job if a member has failed, and nothing else could run the step
// (docs/internals/protocol.md#a-failed-device-hands-over).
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

// canContinueAfter reports whether the error of a member may not come again. In a cluster its machine may be at fault, so
// members on other machines first repeat the step without it. If the job is at fault, they soon fail, too.
func (v *view) canContinueAfter(failed *nodeState) bool {
	continues := func(n *nodeState) bool { return v.trains(n) && n.machine() != failed.machine() }
	switch code := failed.heartbeat.ErrorCode; {
	case code == errcode.DeviceHung:
		return true
	case !v.inCluster:
		return false
	case code == errcode.WrongResults || slices.ContainsFunc(v.members(), continues):
		return true
	default:
		return code == errcode.DeviceFailed && v.hasUntriedMachine(failed.heartbeat.Step)
	}
}

// hasUntriedMachine reports whether a machine could take over whose device has not failed after this step.
func (v *view) hasUntriedMachine(step uint64) bool {
	tried := map[string]bool{}
	for _, n := range v.nodes {
		if n.heartbeat.ErrorCode == errcode.DeviceFailed && n.heartbeat.Step == step {
			tried[n.machine()] = true
		}
	}
	return slices.ContainsFunc(v.eligibleMachines(), func(m *nodeState) bool { return !tried[m.heartbeat.Name] && v.machineError(m) == "" })
}

// holdsUnsavedState reports whether a node whose device has failed offers a state that neither HEAD nor a healthy node has.
func (v *view) holdsUnsavedState(failed *nodeState) bool {
	hb := &failed.heartbeat
	offers := func(c wire.StoredChunk) bool { return c.Index == wire.FullState && c.Step == hb.Step }
	hasIt := func(n *nodeState) bool {
		return n.heartbeat.Step >= hb.Step && v.trains(n) && v.speaksForJob(n.heartbeat)
	}
	return hb.Error != "" && hb.StoreError == "" && hb.Step > v.memory.savedStep && slices.ContainsFunc(hb.Chunks, offers) &&
		v.alive(failed) && v.speaksForJob(*hb) && !slices.ContainsFunc(v.nodes, hasIt)
}

// awaitHandover starts no roster from an older checkpoint while a failed node saves its state.
func awaitHandover(v *view) decision { return decision{nil, v.handover()} }

// handover says which failed node is saving its state, or "".
func (v *view) handover() string {
	i := slices.IndexFunc(v.nodes, v.holdsUnsavedState)
	if i < 0 {
		return ""
	}
	hb := &v.nodes[i].heartbeat
	return fmt.Sprintf("step %d of %s is being saved", hb.Step, hb.Name)
}
