package leader

import (
	"errors"
	"time"
)

// This file decides when to give up a job that no machine can start.

const (
	// maxFailedStarts is how often the nodes of each machine must fail before a cluster gives up a job.
	maxFailedStarts = 3
	// maxFailedRestarts replaces maxFailedStarts for a job that has already trained. That many failures take about an
	// hour, which leaves time for working machines to join.
	maxFailedRestarts = 100
	// maxFailedMachines is how many failing machines are enough to give up a job, even if the cluster has more.
	maxFailedMachines = 8
	// driverWait is how long a job waits for a machine that cannot initialize its devices. The GPU driver may just not
	// be loaded yet.
	driverWait = time.Minute
)

// failOnStartErrors fails a job whose nodes cannot start, or are refused. In a local run, one such node is enough. In
// a cluster, a single machine may be at fault, so all eligible machines must have failed repeatedly.
func failOnStartErrors(v *view) decision {
	if !v.canGetNodes {
		return v.fail(v.firstStartError())
	}

	count, why := v.failedStarts()
	hasTrained := v.job.LastCheckpoint != nil && len(v.job.History) > 0
	limit := maxFailedStarts
	if hasTrained {
		limit = maxFailedRestarts
	}
	if count < limit {
		return decision{}
	}

	// The job is at fault, so clear the failures that it has caused from the machines' records.
	d := v.fail(why)
	for _, strikes := range v.strikes {
		for _, s := range strikes {
			if s.Submission == v.job.Submission && causeOf(s.Code) == causeUnclear && !s.Quarantines() {
				d.entry.Withdrawn = append(d.entry.Withdrawn, s.ID)
			}
		}
	}
	return d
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

// failedStarts returns the lowest number of failed starts among the machines that could take the job, and that
// machine's error. The count is 0 as long as any of them has not failed, or if there is no such machine.
func (v *view) failedStarts() (count int, why error) {
	machines := v.eligibleMachines()
	if v.permanent {
		machines = v.evidenceAgainstJob(machines)
	}

	// A large cluster need not try the job on every machine. If no node of the job was ever ready, and
	// maxFailedMachines machines have failed repeatedly, only these machines are counted.
	givenUp := machines.where(func(m *machineState) bool {
		failed, err := v.failedStartsOf(m)
		return failed >= maxFailedStarts && !m.isOpening() && !errors.Is(err, ErrOtherBackend)
	})
	wasNeverReady := v.memory.machines.startup == 0
	if len(givenUp) >= maxFailedMachines && wasNeverReady {
		machines = givenUp
	}

	for _, m := range machines {
		failed, err := v.failedStartsOf(m)
		awaitsDriver := m.isOpening() && v.now.Sub(v.memory.jobSince) < driverWait
		if failed == 0 || awaitsDriver {
			return 0, nil
		}

		if count == 0 || failed < count {
			count = failed
			why = err
		}
	}
	return count, why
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
