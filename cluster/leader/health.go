package leader

import (
	"cmp"
	"errors"
	"slices"
	"time"
)

// Health is the leader's state at the last iteration of its loop.
type Health struct {
	At    time.Time
	Fault string   // why this leader cannot serve; empty if it can, or is not elected
	Heard []string // machines that have sent heartbeats lately, sorted
}

// Health returns the leader's last known state. It takes no lock, because the leader may be hanging with a lock held.
func (l *Leader) Health() Health { return *l.health.Load() }

// storePatience is how long a leader's requests to the object store may fail before it reports a fault.
const storePatience = 15 * time.Second

// checkHealth returns why this coordinator cannot work as the leader, or "". It also sets an error on each job whose
// access to the store or to the metrics file hangs. l.mu is held.
func (l *Leader) checkHealth(now time.Time) string {
	if l.term == nil {
		return ""
	}

	var faults, storeFaults []string
	storeWorks := false
	for _, s := range l.term.jobs {
		j := l.jobByID(s.id)
		if !s.isActive || j == nil || j.End != nil {
			continue
		}

		l.noteHangingWork(now, s)
		faults = append(faults, l.faultWith(now, s))

		e, failed := s.errors[topicStore]
		if !failed && j.Devices > 0 {
			storeWorks = true
		}
		if failed && !e.isDamage && now.Sub(e.since) > storePatience {
			storeFaults = append(storeFaults, e.text)
		}
	}

	// Store errors count against this leader only if the store works for no job. Otherwise they are specific to some
	// jobs' objects, and a different leader would not help.
	if !storeWorks {
		faults = append(faults, storeFaults...)
	}
	return cmp.Or(faults...)
}

// faultWith returns a job's current error in writing to this coordinator's ledger or metrics file, or "". l.mu is held.
func (l *Leader) faultWith(now time.Time, s *jobState) string {
	if e, failed := s.errors[topicLedger]; failed {
		return e.text
	}

	// If all coordinators share one metrics file, a different leader would have the same error.
	if l.cfg.MetricsFile != "" {
		return ""
	}
	if e, failed := s.errors[topicMetrics]; failed && now.Sub(e.since) > l.cfg.Patience {
		return e.text
	}
	return ""
}

// noteHangingWork sets an error on the job if a write to the metrics file or the first read of HEAD takes too long. A
// call that hangs never returns an error, so the problem would otherwise go unreported. l.mu is held.
func (l *Leader) noteHangingWork(now time.Time, s *jobState) {
	if s.memory.unwritten.duration(now) > gapTimeout+l.cfg.Patience {
		s.setError(topicMetrics, errors.New("the file in "+l.cfg.OutputDir+" cannot be written; is the disk full or too slow?"))
	}

	j := l.jobByID(s.id)
	needsStore := j != nil && j.End == nil && j.Info.Identity != ""
	s.noStore.update(now, needsStore && !s.memory.storeOpened && s.memory.fault == nil)
	if s.noStore.duration(now) > storePatience && !s.errors[topicStore].isDamage {
		s.setError(topicStore, errors.New("it does not answer"))
	}
}

// lasting measures for how long a condition has held.
type lasting struct {
	since time.Time // zero while the condition does not hold
}

func (l *lasting) update(now time.Time, holds bool) {
	switch {
	case !holds:
		l.since = time.Time{}
	case l.since.IsZero():
		l.since = now
	}
}

func (l lasting) holds() bool { return !l.since.IsZero() }

// duration returns for how long the condition has held; 0 if it does not hold.
func (l lasting) duration(now time.Time) time.Duration {
	if !l.holds() {
		return 0
	}
	return now.Sub(l.since)
}

// heardMachines returns the names of the machines from which heartbeats have come lately, sorted. l.mu is held.
func (l *Leader) heardMachines(now time.Time) (names []string) {
	for _, n := range l.nodes.sorted {
		if n.alive(now) {
			names = append(names, n.machine())
		}
	}
	for _, m := range l.machines {
		if m.alive(now) {
			names = append(names, m.name)
		}
	}

	slices.Sort(names)
	return slices.Compact(names)
}
