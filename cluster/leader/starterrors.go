package leader

import (
	"cmp"
	"time"

	"carillon/internal/errcode"
)

// This file decides when to give up a job that no machine can start.

// driverWait is how long a job waits for a machine that cannot initialize its devices. The GPU driver may just not be loaded yet.
const driverWait = time.Minute

// failOnStartErrors fails a job that cannot begin, whoever is at fault. In a local run, one node that fails or is refused is enough.
// In a temporary cluster, all machines must keep failing. A permanent cluster waits for a repair, unless failOnCrashes ends the job.
func failOnStartErrors(v *view) decision {
	if !v.canGetNodes {
		return v.fail(v.firstStartError())
	}
	if v.permanent || v.hasTrained() {
		return decision{}
	}

	var first error
	for _, m := range v.eligibleMachines() {
		if !v.exceedsStartLimit(m) {
			return decision{}
		}

		_, err := v.failedStartsOf(m)
		first = cmp.Or(first, err)
	}
	return v.fail(first)
}

// keepsFailing reports whether this many failed starts would spend the crash budget on a single machine.
func keepsFailing(starts int) bool { return starts > crashBudget }

// exceedsStartLimit reports whether a temporary cluster should no longer count on a machine. A job that has trained waits out an outage.
func (v *view) exceedsStartLimit(m *machineState) bool {
	failed, err := v.failedStartsOf(m)
	awaitsDriver := m.isOpening() && v.now.Sub(v.memory.jobSince) < driverWait
	awaitsOutage := v.hasTrained() && isOutage(errcode.Of(err))
	return keepsFailing(failed) && !awaitsDriver && !awaitsOutage
}

// firstStartError returns why a node cannot train a job that has no roster yet, or nil.
func (v *view) firstStartError() error {
	if len(v.job.Roster.Members) > 0 {
		return nil
	}

	for _, n := range v.nodes {
		if n.heartbeat.Error != "" {
			return n.errorOf(string(n.heartbeat.ID))
		}
		if err := v.refusal(n.heartbeat); err != nil {
			return err
		}
	}
	return nil
}

// failedStartsOf returns how often a machine has failed to start the job, and why. If the machine has moved on to
// another job, its heartbeat no longer tells, so the result is what the leader has remembered.
func (v *view) failedStartsOf(m *machineState) (count int, why error) {
	p := v.memory.machines.problems[m.heartbeat.ID]
	if v.machineError(m) != "" && m.heartbeat.FailedStarts >= p.starts {
		return m.heartbeat.FailedStarts, m.err()
	}
	return p.starts, p.err
}

// machineError returns why a machine cannot initialize its devices, or why its nodes have failed in this job. It
// returns "" if one of these nodes is ready now.
func (v *view) machineError(m *machineState) string {
	if m.heartbeat.Error == "" {
		return ""
	}
	if m.isOpening() {
		return m.heartbeat.Error // A machine without devices can run no job.
	}

	isAboutOtherJob := m.heartbeat.Submission != v.job.Submission
	if isAboutOtherJob || v.readyNodeOn(m) != nil {
		return ""
	}
	return m.heartbeat.Error
}
