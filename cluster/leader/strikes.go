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

// This file records the failures of machines in the ledger, where they are called strikes, and derives the machines'
// health from them (cluster/PROTOCOL.md#health-belongs-to-the-machine). Its functions are pure (see decide.go).

const (
	// wholeNode is the device index of a strike that concerns all devices of a node, or its host.
	wholeNode = -1
	// maxFailures is the threshold of two rules. After this many strikes, jobs prefer other machines. And after a
	// device has hung this many times in one job, that job stops using it.
	maxFailures = 2
)

// recordStrike records that a node's devices have failed, or that a machine cannot run a node.
func recordStrike(v *view) decision {
	for _, s := range v.reportedStrikes() {
		if ledger.HasStrike(v.strikes[s.Machine], s.ID) || slices.Contains(v.recorded, s.ID) {
			continue
		}

		reason := cmp.Or(s.Node, s.Machine) + ": " + s.Error
		s.Error = wire.Shorten(s.Error, 2*maxDetailSize)
		s.Agent = v.agentOf(s.Machine)
		s.Step = max(s.Step, v.step(), v.furthestStepOn(s.Machine))
		return decision{entry: &ledger.Entry{Strike: &s}, reason: reason}
	}
	return decision{}
}

// furthestStepOn returns the highest step that a node of a machine has reported. By the time that a crash is recorded, a spare may have
// taken the job back to its checkpoint. With that step, a later crash at the same point would look like progress.
func (v *view) furthestStepOn(machine string) (step uint64) {
	for _, n := range v.nodes {
		if n.machine() == machine && v.speaksForJob(n.heartbeat) {
			step = max(step, n.heartbeat.Step)
		}
	}
	return step
}

// reportedStrikes returns the failures in the last heartbeats.
func (v *view) reportedStrikes() (strikes []ledger.Strike) {
	for _, n := range v.nodes {
		if hb := &n.heartbeat; hb.Error != "" && causeOf(hb.ErrorCode) == causeUnclear {
			strikes = append(strikes, ledger.Strike{
				ID:      hb.ID,
				Machine: n.machine(),
				Node:    hb.Name,
				Devices: hb.BadDevices,
				Step:    hb.Step,
				Code:    hb.ErrorCode,
				Error:   hb.Error,
			})
		}
	}

	for _, m := range v.machines {
		hb := &m.heartbeat
		if hb.Submission != v.job.Submission || m.isOpening() || v.machineError(m) == "" {
			continue
		}

		// A node that crashes or cannot start may send no heartbeat, so these failures come from the machine's agent. Each crash counts
		// for the job's budget, but a machine's own faults matter only until jobs avoid it.
		var id string
		switch code := hb.ErrorCode; {
		case code == errcode.Crashed || causeOf(code) == causeJob:
			id = fmt.Sprintf("%s/%d/%d", hb.ID, hb.Assignment, hb.Failures)
		case code == errcode.MachineFault:
			id = fmt.Sprintf("%s/%s/%d", hb.ID, hb.Submission, min(hb.Failures, maxFailures))
		default:
			continue
		}
		strikes = append(strikes, ledger.Strike{ID: job.NodeID(id), Machine: m.name, Code: hb.ErrorCode, Error: hb.Error})
	}
	return strikes
}

// agentOf returns the ID of the agent process on the named machine, or "". The ID changes when the agent restarts.
func (v *view) agentOf(name string) job.NodeID {
	if m := v.machines.named(name); m != nil {
		return m.heartbeat.ID
	}
	return ""
}

// devicesOf returns the devices that a strike is about.
func devicesOf(s ledger.Strike) []int {
	if len(s.Devices) == 0 {
		return []int{wholeNode}
	}
	return s.Devices
}

// machineHealth is what a machine's strikes mean for all jobs.
type machineHealth struct {
	devices       []int  // the quarantined devices
	isQuarantined bool   // whether all devices are quarantined
	quarantine    string // describes the quarantine, if there is one
	failures      string // describes the other strikes, if they make the machine unreliable
}

func healthOf(strikes map[string][]ledger.Strike, m *machineState) (h machineHealth) {
	var lastQuarantine, lastFailure string
	failures := 0
	for _, s := range strikes[m.name] {
		if s.Quarantines() {
			h.devices = append(h.devices, devicesOf(s)...)
			lastQuarantine = s.Error
		} else if causeOf(s.Code) != causeJob {
			failures++
			lastFailure = s.Error
		}
	}

	if failures >= maxFailures {
		h.failures = fmt.Sprintf("it has failed %d times within a day, so jobs prefer other machines: %s", failures, lastFailure)
	}
	if len(h.devices) == 0 {
		return h
	}

	slices.Sort(h.devices)
	h.devices = slices.Compact(h.devices)
	hasNoneLeft := !m.isOpening() && len(h.devices) >= m.heartbeat.Offer.Accelerators
	h.isQuarantined = hasNoneLeft || slices.Contains(h.devices, wholeNode)

	subject := m.name + " is"
	if !h.isQuarantined {
		subject = fmt.Sprintf("the devices %.100s of %s are", fmt.Sprint(h.devices), m.name)
	}
	h.quarantine = fmt.Sprintf("%s quarantined until an administrator runs carillon cluster nodes clear %s: %s",
		subject, m.name, lastQuarantine)
	return h
}

// leftOut returns the devices that a node of the given name must not use in this job, and the reason for the last
// of them. These devices are quarantined, or have hung repeatedly in this job since the machine last restarted.
func (v *view) leftOut(name string) (devices []int, why string) {
	machine := wire.MachineOf(name)
	agent := v.agentOf(machine)

	hangs := map[int]int{}
	for _, s := range v.strikes[machine] {
		hasRestarted := s.Agent != "" && agent != "" && s.Agent != agent
		isHang := s.Code == errcode.DeviceHung && s.Node == name && s.Submission == v.job.Submission && !hasRestarted

		for _, d := range devicesOf(s) {
			if isHang {
				hangs[d]++
			}
			isLeftOut := s.Quarantines() || hangs[d] >= maxFailures
			if isLeftOut && !slices.Contains(devices, d) {
				devices = append(devices, d)
				why = s.Error
			}
		}
	}
	return devices, why
}

// leftOutError returns an error if a starting node must not join the job, because the node as a whole is quarantined or
// has hung repeatedly. A node that is already running is never refused here, because it may still have to save its state.
func (v *view) leftOutError(hb wire.NodeHeartbeat) error {
	if hb.Ready {
		return nil
	}

	devices, why := v.leftOut(hb.Name)
	if !slices.Contains(devices, wholeNode) {
		return nil
	}
	return errcode.New(errcode.DeviceSetup, fmt.Sprintf("%s is left out of this job: %s", hb.Name, why))
}

// isFailing reports whether a machine reports an error that is its own fault rather than the job's. That is assumed if
// the error code says so, if the machine is quarantined or has hung repeatedly, or if other nodes train the job successfully.
func (v *view) isFailing(m *machineState) bool {
	if v.machineError(m) == "" {
		return false
	}

	devices, _ := v.leftOut(m.name)
	isLeftOut := slices.Contains(devices, wholeNode)
	return m.heartbeat.ErrorCode == errcode.MachineFault || isLeftOut || slices.ContainsFunc(v.members(), v.trains)
}
