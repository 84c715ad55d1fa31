package leader

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"carillon/cluster/ledger"
	"carillon/cluster/wire"
	"carillon/internal/errcode"
	"carillon/job"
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

// machinesToBlameJob is how many machines must fail with causeUnclear before the job is blamed instead of them.
const machinesToBlameJob = 3

func causeOf(code errcode.Code) cause {
	switch code {
	case errcode.MachineFault, errcode.OwnAddress, errcode.Offline, errcode.OtherBackend, errcode.StoreFull, errcode.StoreUnavailable:
		return causeInfrastructure
	case errcode.Crashed, errcode.DeviceSetup, errcode.DeviceFailed, errcode.DeviceHung, errcode.WrongResults:
		return causeUnclear
	default:
		return causeJob
	}
}

// evidenceAgainstJob returns the machines whose attempts to start the job can show whether the job itself is faulty.
// It drops those that have failed with an infrastructure error. If fewer than machinesToBlameJob remain, they are too
// few to blame the job for an unclear error, such as a crash, so it also drops the machines with such an error.
func (v *view) evidenceAgainstJob(machines machineTable) machineTable {
	causeOn := func(m *machineState) cause {
		_, err := v.failedStartsOf(m)
		if err != nil && m.isOpening() {
			return causeInfrastructure
		}
		return causeOf(errcode.Of(err))
	}

	notInfrastructure := machines.where(func(m *machineState) bool { return causeOn(m) != causeInfrastructure })
	if len(notInfrastructure) >= machinesToBlameJob {
		return notInfrastructure
	}
	return notInfrastructure.where(func(m *machineState) bool { return causeOn(m) == causeJob })
}

// failOnRepeatedFault ends a job if the devices of machinesToBlameJob machines have failed in the same way, and
// the job has made no progress since. It clears these failures (strikes) from the machines' records, so that a faulty
// job does not get one machine after another quarantined.
func failOnRepeatedFault(v *view) decision {
	if len(v.strikes) < machinesToBlameJob || !v.isClaimed() {
		return decision{}
	}
	if slices.ContainsFunc(v.members(), v.trains) || v.savingFailedNode() != "" {
		return decision{}
	}

	strikes := v.strikesSinceProgress()
	for _, first := range strikes {
		var machines []string
		var ids []job.NodeID
		for _, s := range strikes {
			// Two failures are the same if they have the same code and step. For wrong results the code is enough: they
			// are noticed only at a node's next test batch, so the same fault may be reported at different steps.
			if s.Code == first.Code && (s.Step == first.Step || s.Quarantines()) {
				machines = append(machines, s.Machine)
				ids = append(ids, s.ID)
			}
		}

		machines = slices.Compact(machines)
		if len(machines) >= machinesToBlameJob {
			d := v.fail(fmt.Errorf("the job fails in the same way on %s, so these machines stay in use: %w",
				wire.Shorten(strings.Join(machines, ", "), maxDetailSize), errcode.New(first.Code, first.Error)))
			d.entry.Withdrawn = ids
			return d
		}
	}
	return decision{}
}

// strikesSinceProgress returns this job's strikes at its current step or later, sorted by machine. The job has got past
// the step of any earlier strike, so it does not always fail there.
func (v *view) strikesSinceProgress() (strikes []ledger.Strike) {
	for _, machine := range slices.Sorted(maps.Keys(v.strikes)) {
		for _, s := range v.strikes[machine] {
			isOfJob := s.Submission == v.job.Submission && (s.Quarantines() || v.job.HasTrained(s.ID))
			if isOfJob && s.Step >= v.step() {
				strikes = append(strikes, s)
			}
		}
	}
	return strikes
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
	isStarting := len(v.job.History) == 0 && v.now.Sub(v.memory.jobSince) < driverWait
	if v.permanent || len(v.machines) == 0 || isStarting {
		return decision{}
	}

	nodes := 0
	for _, m := range v.fittingMachines() {
		failed, _ := v.failedStartsOf(m)
		// A machine that has just left still counts. The signal that ended it may be about to stop the job as well,
		// and the job should then end as stopped, not as failed.
		isThere := m.isPresent(v.now) || v.now.Sub(m.lastSeen) < returnTimeout
		if isThere && failed < maxFailedStarts {
			nodes += max(m.hardware().Nodes, len(m.heartbeat.Devices))
		}
	}

	needed := v.needs().MinNodes
	if nodes >= needed {
		return decision{}
	}

	hasUnsavedSteps := func(n *nodeState) bool { return v.trains(n) && n.heartbeat.Step > v.memory.savedStep }
	if slices.ContainsFunc(v.members(), hasUnsavedSteps) || v.savingFailedNode() != "" {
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
