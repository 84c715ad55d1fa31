package leader

import (
	"cmp"
	"fmt"
	"slices"

	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/internal/errcode"
	"carillon/job"
)

// This file leaves out devices that hang or compute wrongly. Its rules are pure, like those in decide.go.

// wholeNode stands for all devices of a node, or for its host.
const wholeNode = -1

// A device is left out of the job when the weights of its strikes reach maxWeight: it has hung twice, or computed wrongly once.
const maxWeight = 2

var strikeWeights = map[errcode.Code]int{errcode.DeviceHung: 1, errcode.WrongResults: maxWeight}

// recordStrike records a node's report that its devices hang or compute wrongly.
func recordStrike(v *view) decision {
	for _, n := range v.nodes {
		hb := &n.heartbeat
		if hb.Error == "" || strikeWeights[hb.ErrorCode] == 0 || !v.job.TakesStrikeOf(hb.ID) {
			continue
		}
		s := &ledger.Strike{Node: hb.ID, Devices: hb.BadDevices, Code: hb.ErrorCode, Error: wire.Shorten(hb.Error, 2*maxDetailSize)}
		s.Machine = v.machineID(n.machine())
		return decision{&ledger.Entry{Strike: s}, n.errorOf(hb.Name).Error()}
	}
	return decision{}
}

// machineID returns the id of the newest start of a machine, or "".
func (v *view) machineID(name string) job.NodeID {
	starts := slices.DeleteFunc(slices.Clone(v.machines), func(m *nodeState) bool { return m.heartbeat.Name != name })
	if len(starts) == 0 {
		return ""
	}
	return slices.MinFunc(starts, newestFirst).heartbeat.ID
}

// leftOut returns the devices that the nodes of a name must not use any more, and the last reason. The strikes from before a
// machine's restart do not count: it may have been repaired or replaced.
func (v *view) leftOut(name string) (devices []int, why string) {
	weights := map[int]int{}
	for _, s := range v.job.Strikes {
		if s.Node.Name() != name || s.Machine != "" && s.Machine != cmp.Or(v.machineID(wire.MachineOf(name)), s.Machine) {
			continue
		}
		if len(s.Devices) == 0 {
			s.Devices = []int{wholeNode}
		}
		for _, d := range s.Devices {
			weights[d] += strikeWeights[s.Code]
			if weights[d] >= maxWeight && !slices.Contains(devices, d) {
				devices, why = append(devices, d), s.Error
			}
		}
	}
	return devices, why
}

// leftOutError returns why a new node must not take part, or nil. The node that has reported the fault may still have to save.
func (v *view) leftOutError(hb wire.NodeHeartbeat) error {
	if hb.Ready {
		return nil
	}
	devices, why := v.leftOut(hb.Name)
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
	devices, _ := v.leftOut(m.heartbeat.Name)
	return slices.Contains(devices, wholeNode) || slices.ContainsFunc(v.members(), v.trains)
}
