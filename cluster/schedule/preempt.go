package schedule

import (
	"cmp"
	"slices"
	"time"
)

const (
	// payback limits the overhead of moving machines between jobs. After a move, a machine spends Job.Startup on
	// loading and compiling. It must then stay with the job for payback times as long before it is moved for the sake
	// of fairness, so that about a tenth of its time at most is lost.
	payback = 10
	// MaxWait prevents starvation. After waiting this long, an owner's oldest job may take the machines that it needs
	// to start, even if they exceed the owner's fair share.
	MaxWait = time.Hour
)

// request is one attempt of a job to get more machines. Next gives the jobs such turns one after another.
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
	harmless              // The job is as fast without the machine.
	slowed                // The job's step gets longer.
	suspended             // The job falls below MinNodes, so it saves a checkpoint and waits.
)

func (m *slot) harm() harm {
	j := m.holder
	if j == nil {
		return idle
	}

	isAsFastWithout := func(c capacity) bool { return j.rounds(c) >= j.rounds(c.add(-1, m.Hardware)) }
	switch problem := j.Problems[m.ID]; {
	case problem == Failing || !j.hasStarted():
		return harmless
	case problem == 0 && isAsFastWithout(j.healthy) && isAsFastWithout(j.working):
		return harmless
	case j.working.nodes-m.Nodes >= j.MinNodes:
		return slowed
	}
	return suspended
}

// cheapest returns the machine that the job can take with the least harm to other jobs, or nil if it may take none.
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
		// Take from the job that is last in line, and then the machine that has worked for the shortest time.
		order = cmp.Or(r.compareTurns(b.holder, a.holder), cmp.Compare(a.sunkTime(), b.sunkTime()))
	}

	// Among equals, prefer the machine with the most devices that the job can use (one per lane). Then prefer the one
	// that leaves the fewest devices unused, then the one with the most cores, and then the one with the least memory.
	lanes := r.job.Lanes
	return cmp.Or(
		order,
		cmp.Compare(min(b.Devices, lanes), min(a.Devices, lanes)),
		cmp.Compare(a.Devices, b.Devices),
		cmp.Compare(b.Cores, a.Cores),
		cmp.Compare(a.Memory, b.Memory),
	)
}

// rank orders the machines that a job may take, lowest first: idle machines, machines that their job does not need,
// unreliable machines of these two groups, and finally machines whose loss would slow or suspend their job.
func (m *slot) rank() int {
	switch harm := m.harm(); {
	case harm >= slowed:
		return 3
	case m.Unreliable:
		return 2
	case harm == harmless:
		return 1
	}
	return 0
}

// sunkTime returns how long a machine has worked for its job, or -1 for a spare. Machines with a lower value are
// preempted first, so a job loses its spares and then its newest members.
func (m *slot) sunkTime() time.Duration {
	if !m.Trains {
		return -1
	}
	return m.For
}

// mayTake reports whether the requesting job may take a machine away from m.holder, the job that has it now.
func (r request) mayTake(m *slot) bool {
	j := r.job
	holder := m.holder

	switch {
	case holder == nil:
		return true
	case holder.ID != m.Job:
		// This plan has already moved the machine. It may move only once, so that Next terminates.
		return false
	case m.harm() == harmless:
		// A machine that its holder does not need is free to take. But this request may itself have made the machine
		// useless, for example by pushing the holder below MinNodes. In that case priority and fairness still apply.
		return !slices.Contains(r.harmed, holder) || j.Priority > holder.Priority || r.isFair(m)
	case !r.starts && j.endsWithin(payback*j.Startup):
		// The job will end too soon to profit from another machine.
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

	// There are two exceptions for a job that needs the machine to start. It may take the machine if the holder keeps
	// running without it. And a job that needs several machines may take it after having waited for the minimum time.
	// Such a job could otherwise starve, because among many machines there is always one that has just moved.
	needsSeveral := r.job.MinNodes > m.Nodes
	return m.harm() == slowed || (needsSeveral && r.job.Waited >= minimum)
}

// isFair reports whether fair sharing allows the requesting job to take m from a job of the same priority.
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
		// A job may slow its owner's other jobs in order to start, but may suspend only younger ones.
		return !suspends || j.position < holder.position
	case j.Owner == holder.Owner:
		// The move must not leave the job with more devices than the holder.
		return j.working.devices+m.Devices <= holder.working.devices-lost
	case r.starts && r.isOverdue():
		return true
	case r.ownerWaits && !suspends:
		// An owner who has no running job may slow the jobs of others.
		return true
	case r.load(j.Owner)+float64(m.Devices) > r.load(holder.Owner)-float64(lost):
		// The move would leave the job's owner with a higher load than the holder's owner.
		return false
	}

	// An owner's last running job is suspended only for an owner who has no running job.
	return !suspends || r.ownerWaits || r.runningJobs(holder.Owner) > 1
}

// isOverdue reports whether the job has waited for MaxWait, and no older job of its owner runs.
func (r request) isOverdue() bool {
	j := r.job
	olderJobs := r.jobs[:j.position]
	runsForSameOwner := func(other *allocation) bool { return other.Owner == j.Owner && other.hasStarted() }
	return j.Waited >= MaxWait && !slices.ContainsFunc(olderJobs, runsForSameOwner)
}
