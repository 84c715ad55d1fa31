package leader

import (
	"fmt"
	"strings"

	"carillon/cluster/wire"
	"carillon/internal/errcode"
)

// This file distinguishes a faulty job from faulty machines (cluster/PROTOCOL.md#a-permanent-cluster-waits). Its
// functions only read a snapshot of the job, the view.

// cause classifies the error of a node by its origin.
type cause int

const (
	causeJob            cause = iota // the recipe, the data or the base model
	causeInfrastructure              // the machine or the store
	causeUnclear                     // could be either, such as a crash
)

func causeOf(code errcode.Code) cause {
	switch code {
	case errcode.MachineFault, errcode.OwnAddress, errcode.Network, errcode.Offline, errcode.OtherBackend,
		errcode.StoreFull, errcode.StoreUnavailable:
		return causeInfrastructure
	case errcode.Crashed, errcode.DeviceSetup, errcode.DeviceFailed, errcode.DeviceHung, errcode.WrongResults:
		return causeUnclear
	default:
		return causeJob
	}
}

// isOutage reports whether an error is one of the store or the network, which may end at any moment.
func isOutage(code errcode.Code) bool {
	return code == errcode.StoreUnavailable || code == errcode.Network || code == errcode.OwnAddress
}

// failOnFullStore fails a job if a node reports that the store is full. A permanent cluster waits for space instead.
func failOnFullStore(v *view) decision {
	if v.permanent {
		return decision{}
	}

	for _, n := range v.nodes {
		if hb := &n.heartbeat; hb.StoreFull && v.speaksForJob(*hb) {
			return v.fail(errcode.New(errcode.StoreFull, hb.Name+": "+hb.StoreError))
		}
	}
	return decision{}
}

// failWithoutMachines fails a job whose remaining machines cannot provide min_nodes nodes. It first waits until the
// finished steps are saved. A permanent cluster waits for new machines instead.
func failWithoutMachines(v *view) decision {
	isStarting := !v.hasTrained() && v.now.Sub(v.memory.jobSince) < driverWait
	if v.permanent || len(v.machines) == 0 || isStarting {
		return decision{}
	}

	nodes := 0
	for _, m := range v.fittingMachines() {
		// A machine that has just left still counts. The signal that ended it may be about to stop the job as well,
		// and the job should then end as stopped, not as failed.
		isThere := m.isPresent(v.now) || v.now.Sub(m.lastSeen) < returnTimeout
		if isThere && !v.exceedsStartLimit(m) {
			nodes += m.nodeCount()
		}
	}

	needed := v.needs().MinNodes
	if nodes >= needed {
		return decision{}
	}

	if v.hasUnsavedSteps() || v.savingFailedNode() != "" {
		return decision{}
	}

	var reasons []string
	for _, m := range v.machines {
		reasons = append(reasons, v.whyUnusable(m))
	}
	return v.fail(fmt.Errorf("too few machines can run the job (%d of %d nodes): %s; step %d is saved",
		nodes, needed, wire.Shorten(strings.Join(reasons, ", "), maxErrorSize), v.job.SavedStep()))
}

// whyUnusable says why a machine cannot run the job. If nothing else is wrong with the machine, it names its kind.
func (v *view) whyUnusable(m *machineState) string {
	_, startErr := v.failedStartsOf(m)
	switch {
	case healthOf(v.strikes, m).isQuarantined:
		return m.name + " computes wrong results"
	case startErr != nil:
		return startErr.Error()
	case m.heartbeat.Leaving:
		return m.name + " has left"
	case !m.isPresent(v.now):
		return m.name + " is lost"
	default:
		return fmt.Sprintf("%s is of the kind %q", m.name, m.heartbeat.Offer.Kind)
	}
}
