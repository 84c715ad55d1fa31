package schedule

import (
	"cmp"
	"slices"
	"time"
)

const (
	// payback is how long a machine works for a job before fair sharing moves it again, in multiples of Job.Startup.
	payback = 10
	// MaxWait is how long an owner's oldest job waits for its fair share. Then it may take more, if it needs more to start.
	MaxWait = time.Hour
)

// request is one turn of a job to take machines.
type request struct {
	*plan
	job        *allocation
	starts     bool          // whether the job had fewer than MinNodes when its turn began
	ownerWaits bool          // whether the owner had no running job when the turn began
	harmed     []*allocation // the jobs that this turn has slowed or suspended
}

// harm is what a job suffers if it loses a machine.
type harm int

const (
	idle      harm = iota // The machine has no job.
	none                  // The job is as fast without the machine.
	slowed                // The job's step gets longer.
	suspended             // The job saves and waits.
)

func (m *slot) harm() harm {
	j := m.holder
	if j == nil {
		return idle
	}

	isAsFastWithout := func(c capacity) bool { return j.rounds(c) >= j.rounds(c.add(-1, m.Hardware)) }
	switch problem := j.Problems[m.ID]; {
	case problem == Failing || !j.hasStarted():
		return none
	case problem == 0 && isAsFastWithout(j.healthy) && isAsFastWithout(j.working):
		return none
	case j.working.nodes-m.Nodes >= j.MinNodes:
		return slowed
	}
	return suspended
}

// cheapest returns the machine that the job should take next, or nil.
func (r request) cheapest() (best *slot) {
	for _, m := range r.machines {
		wouldHelp := m.holder != r.job && r.job.Problems[m.ID] == 0
		if !wouldHelp || !r.mayTake(m) || !r.job.Fits(m.Hardware) {
			continue
		}

		if best == nil || r.compareCost(m, best) < 0 {
			best = m
		}
	}
	return best
}

// compareCost is negative if the job should take machine a before b.
func (r request) compareCost(a, b *slot) int {
	order := cmp.Compare(a.rank(), b.rank())
	if order == 0 && a.holder != nil && b.holder != nil {
		order = cmp.Or(r.compareTurns(b.holder, a.holder), cmp.Compare(a.sunkTime(), b.sunkTime()))
	}

	// Ties go to the most usable devices, then the fewest unused devices, the most cores and the least memory.
	lanes := r.job.Lanes
	return cmp.Or(
		order,
		cmp.Compare(min(b.Devices, lanes), min(a.Devices, lanes)),
		cmp.Compare(a.Devices, b.Devices),
		cmp.Compare(b.Cores, a.Cores),
		cmp.Compare(a.Memory, b.Memory),
	)
}

// rank orders the machines that a job may take. A machine of a lower rank is taken first.
func (m *slot) rank() int {
	switch harm := m.harm(); {
	case harm >= slowed:
		return 3
	case m.Unreliable:
		return 2
	case harm == none:
		return 1
	}
	return 0
}

// sunkTime returns how long a machine has worked for its job, or -1 for a spare. A job loses its spares first,
// and then its newest members.
func (m *slot) sunkTime() time.Duration {
	if !m.Trains {
		return -1
	}
	return m.For
}

// mayTake reports whether the job may take a machine from its holder.
func (r request) mayTake(m *slot) bool {
	j := r.job
	holder := m.holder

	switch {
	case holder == nil:
		return true
	case holder.ID != m.Job:
		// A machine moves at most once in a plan, so that Next terminates.
		return false
	case m.harm() == none:
		// The machine may be useless to its holder only because this turn has taken others.
		return !slices.Contains(r.harmed, holder) || j.Priority > holder.Priority || r.isFair(m)
	case !r.starts && j.endsWithin(payback*j.Startup):
		return false
	case j.Priority != holder.Priority:
		return j.Priority > holder.Priority
	}
	return !holder.endsWithin(holder.Startup) && r.hasPaidBack(m) && r.isFair(m)
}

func (j *Job) endsWithin(d time.Duration) bool { return j.Remaining > 0 && j.Remaining < d }

// hasPaidBack reports whether the machine has worked long enough for its holder to be moved again.
func (r request) hasPaidBack(m *slot) bool {
	minimum := payback * m.holder.Startup
	if m.For >= minimum {
		return true
	}
	if !r.starts {
		return false
	}

	// A starting job need not wait if the holder keeps running. If it needs several machines, it waits for the
	// minimum only once, because among many machines there is always one that has just moved.
	needsSeveral := r.job.MinNodes > m.Nodes
	return m.harm() == slowed || (needsSeveral && r.job.Waited >= minimum)
}

// isFair reports whether a move between two jobs of one priority makes the shares more equal.
func (r request) isFair(m *slot) bool {
	j := r.job
	holder := m.holder
	suspends := m.harm() == suspended
	lost := m.Devices
	if suspends {
		lost = holder.working.devices
	}

	switch {
	case j.Owner == holder.Owner && r.starts:
		return !suspends || j.age < holder.age
	case j.Owner == holder.Owner:
		return j.working.devices+m.Devices <= holder.working.devices-lost
	case r.starts && r.isOverdue(), r.ownerWaits && !suspends:
		return true
	case r.load(j.Owner)+float64(m.Devices) > r.load(holder.Owner)-float64(lost):
		return false
	}

	// An owner's last running job is suspended only for an owner who has no running job.
	return !suspends || r.ownerWaits || r.runningJobs(holder.Owner) > 1
}

// isOverdue reports whether the job has waited for MaxWait, and no older job of its owner runs.
func (r request) isOverdue() bool {
	j := r.job
	runsFirst := func(older *allocation) bool { return older.Owner == j.Owner && older.hasStarted() }
	return j.Waited >= MaxWait && !slices.ContainsFunc(r.jobs[:j.age], runsFirst)
}
