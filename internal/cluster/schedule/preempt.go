package schedule

import (
	"cmp"
	"slices"
	"time"
)

const (
	// payback is how many times its Startup a machine works for a job before fair sharing moves it again.
	payback = 10
	// MaxWait is how long an owner's oldest job waits for its fair share. Then it may take more, if it needs more to start.
	MaxWait = time.Hour
)

// request is a job's turn.
type request struct {
	*plan
	job        *allocation
	starts     bool          // the job had fewer than MinNodes when its turn began
	ownerWaits bool          // so had all jobs of its owner
	harmed     []*allocation // by this turn
}

// harm is what a job suffers if it loses a machine.
type harm int

const (
	idle      harm = iota // the machine has no job
	none                  // it does not shorten the job's step
	slowed                // the step gets longer
	suspended             // the job saves and waits
)

func (m *slot) harm() harm {
	j := m.holder
	if j == nil {
		return idle
	}
	isAsFastWithout := func(c capacity) bool { return j.rounds(c) >= j.rounds(c.add(-1, m.Hardware)) }
	switch problem := j.Problems[m.ID]; {
	case problem == Failing, !j.hasStarted(), problem == 0 && isAsFastWithout(j.healthy) && isAsFastWithout(j.working):
		return none
	case j.working.nodes-m.Nodes >= j.MinNodes:
		return slowed
	}
	return suspended
}

// cheapest returns the machine that the job should take next, or nil.
func (r request) cheapest() (best *slot) {
	for _, m := range r.machines {
		if m.holder != r.job && r.job.Problems[m.ID] == 0 && r.mayTake(m) && r.job.Fits(m.Hardware) &&
			(best == nil || r.compareCost(m, best) < 0) {
			best = m
		}
	}
	return best
}

func (r request) compareCost(a, b *slot) int {
	order := cmp.Compare(a.rank(), b.rank())
	if order == 0 && a.holder != nil && b.holder != nil {
		order = cmp.Or(r.compareTurns(b.holder, a.holder), cmp.Compare(a.sunkTime(), b.sunkTime()))
	}
	lanes := r.job.Lanes
	return cmp.Or(order, cmp.Compare(min(b.Devices, lanes), min(a.Devices, lanes)), cmp.Compare(a.Devices, b.Devices),
		cmp.Compare(b.Cores, a.Cores), cmp.Compare(a.Memory, b.Memory))
}

// rank orders the machines that a job may take.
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

// sunkTime makes a job lose its spares first, and then its newest members.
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
	case holder.ID != m.Job: // a machine moves once in a plan, so that Next ends
		return false
	case m.harm() == none: // but maybe only because of this turn
		return !slices.Contains(r.harmed, holder) || j.Priority > holder.Priority || r.isFair(m)
	case !r.starts && j.endsWithin(payback*j.Startup):
		return false
	case j.Priority != holder.Priority:
		return j.Priority > holder.Priority
	}
	return !holder.endsWithin(holder.Startup) && r.hasPaidBack(m) && r.isFair(m)
}

func (j *Job) endsWithin(d time.Duration) bool { return j.Remaining > 0 && j.Remaining < d }

// hasPaidBack reports whether the machine's last move is long enough ago. A job that starts does not wait for that if the holder
// keeps running. Nor does it wait for longer than that: among many machines, one has always just moved.
func (r request) hasPaidBack(m *slot) bool {
	minimum := payback * m.holder.Startup
	return m.For >= minimum || r.starts && (m.harm() == slowed || r.job.Waited >= minimum && r.job.MinNodes > m.Nodes)
}

// isFair reports whether a move between two jobs of one priority makes the shares more equal.
func (r request) isFair(m *slot) bool {
	j, holder, suspends := r.job, m.holder, m.harm() == suspended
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
	return !suspends || r.ownerWaits || r.runningJobs(holder.Owner) > 1 // an owner's last job yields only to a first one
}

func (r request) isOverdue() bool {
	j := r.job
	runsFirst := func(older *allocation) bool { return older.Owner == j.Owner && older.hasStarted() }
	return j.Waited >= MaxWait && !slices.ContainsFunc(r.jobs[:j.age], runsFirst)
}
