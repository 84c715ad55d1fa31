// Package schedule decides which machine works for which job.
//
// Next is a pure function of the jobs, the machines with their present jobs, and the owners' recent usage. Jobs take
// turns. The highest priority goes first, then the owner with the lowest load (present and recent use of devices),
// then the job with the fewest devices, and then the oldest job.
//
// In its turn, a job takes as few machines as it needs to start, or to shorten its step. It takes idle machines first,
// and then preempts other jobs (preempt.go). If it cannot get enough machines, it takes none. Machines that stay idle
// are assigned to running jobs as warm spares, which any other job may take at once.
//
// A slow or failing machine does not count toward its job's capacity, so the job gets an additional one. A bad
// schedule costs only time: moving a machine to a different job loses no step, and does not change the result.
//
// The coordinators' leader calls Next. The result is not in the ledger: a new leader starts from the jobs that
// the machines report.
package schedule

import (
	"cmp"
	"slices"
	"time"

	"carillon/job"
)

// Machine is a machine that can take a job.
type Machine struct {
	ID job.NodeID
	Hardware
	Job    job.ID        // empty if the machine is idle
	For    time.Duration // how long the machine has had that job
	Trains bool          // whether one of the machine's nodes is in that job's roster

	Unreliable bool // whether the machine has failed repeatedly, in any jobs
}

// Job is a job that wants machines.
type Job struct {
	ID       job.ID
	Owner    string
	Priority int
	Needs
	Startup   time.Duration // how long a machine takes to load, compile and join: the cost of a move
	Remaining time.Duration // time until the last step, at the present speed; 0: not known
	Waited    time.Duration // time since the job last had enough machines
	Problems  map[job.NodeID]Problem
}

// Problem says why a machine does not count toward a job's capacity. Zero means that the machine is healthy.
type Problem int

// The problems that a machine can have with a job.
const (
	Degraded Problem = iota + 1 // The job keeps the machine, and gets an additional one.
	Failing                     // Any other job may take the machine.
)

// Cluster is the input of Next.
type Cluster struct {
	Jobs     []Job // oldest first
	Machines []Machine
	Usage    map[string]float64 // by owner: a moving average of the number of devices
}

// Next returns the job that each of c.Machines should work for, or "" for an idle machine. A machine keeps its job
// until another job takes it.
func Next(c Cluster) []job.ID {
	p := newPlan(c)

	// The first job in line tries to get more machines. If it does, the owners' loads have changed, so the line is
	// sorted again. If it does not, it leaves the line.
	turns := slices.SortedFunc(slices.Values(p.jobs), p.compareTurns)
	for len(turns) > 0 {
		grew := p.grow(turns[0])
		if grew {
			slices.SortFunc(turns, p.compareTurns)
		} else {
			turns = turns[1:]
		}
	}

	for _, m := range p.machines {
		p.replaceIfUnreliable(m)
	}

	turns = slices.SortedFunc(slices.Values(p.jobs), p.compareTurns)
	for _, j := range turns {
		p.retryIdle(j)
	}

	// Each round gives one spare to every job that can still use one.
	for len(turns) > 0 {
		var nextRound []*allocation
		for _, j := range turns {
			if p.addSpare(j) {
				nextRound = append(nextRound, j)
			}
		}
		turns = nextRound
	}

	out := make([]job.ID, len(p.machines))
	for i, m := range p.machines {
		if m.holder != nil {
			out[i] = m.holder.ID
		}
	}
	return out
}

// plan is a schedule that Next is building.
type plan struct {
	Cluster
	jobs     []*allocation
	machines []*slot
	devices  map[string]int // number of devices that each owner's jobs hold
}

// allocation is a job with the capacity that a plan gives it.
type allocation struct {
	*Job
	position int      // place in the queue; 0 is the oldest job
	healthy  capacity // the job's machines that have no problem
	working  capacity // the healthy and the degraded machines
}

func (j *allocation) hasStarted() bool { return j.working.nodes >= j.MinNodes }

// slot is a machine with its job in a plan.
type slot struct {
	*Machine
	holder *allocation // nil if the machine is idle
}

func newPlan(c Cluster) *plan {
	p := &plan{Cluster: c, devices: map[string]int{}}
	byID := map[job.ID]*allocation{}
	for i := range c.Jobs {
		j := &allocation{Job: &c.Jobs[i], position: i}
		p.jobs = append(p.jobs, j)
		byID[j.ID] = j
	}

	for i := range c.Machines {
		m := &slot{Machine: &c.Machines[i]}
		p.machines = append(p.machines, m)
		if j := byID[m.Job]; j != nil && (m.Trains || j.Fits(m.Hardware)) {
			p.move(m, j)
		}
	}
	return p
}

// move assigns a machine to a job. A nil job makes the machine idle.
func (p *plan) move(m *slot, to *allocation) {
	p.count(m, -1)
	m.holder = to
	p.count(m, 1)
}

// count adds a machine to the totals of its holder, or subtracts it if sign is -1.
func (p *plan) count(m *slot, sign int) {
	j := m.holder
	if j == nil || j.Problems[m.ID] == Failing {
		return
	}

	p.devices[j.Owner] += sign * m.Devices
	j.working = j.working.add(sign, m.Hardware)
	if j.Problems[m.ID] == 0 {
		j.healthy = j.healthy.add(sign, m.Hardware)
	}
}

// usageWeight is the weight of past usage in an owner's load: load = devices + usageWeight * average devices.
//
// Suppose that two owners share a single device. The waiting owner gets it only if their load after the move, at
// least 1, is no higher than the other's, which is usageWeight times an average below 1. So the weight must exceed 1,
// or the device would never move. With 4, each owner keeps it for about half the time constant of the moving average.
const usageWeight = 4

// load returns an owner's present and recent use of devices. Fair sharing tries to equalize the owners' loads.
func (p *plan) load(owner string) float64 {
	return float64(p.devices[owner]) + float64(usageWeight*p.Usage[owner])
}

// compareTurns is negative if job a has its turn before b.
func (p *plan) compareTurns(a, b *allocation) int {
	size := func(j *allocation) int {
		if !j.hasStarted() {
			return 0
		}
		return j.working.devices
	}

	return cmp.Or(
		cmp.Compare(b.Priority, a.Priority),
		cmp.Compare(p.load(a.Owner), p.load(b.Owner)),
		cmp.Compare(size(a), size(b)),
		cmp.Compare(a.position, b.position),
	)
}

// grow gives a job as few machines as it needs to start, or to shorten its step. If it cannot get enough, it leaves
// the plan unchanged and returns false.
func (p *plan) grow(j *allocation) bool {
	r := request{plan: p, job: j, starts: !j.hasStarted(), ownerWaits: p.runningJobs(j.Owner) == 0}
	oldRounds := j.rounds(j.healthy)
	previousHolders := map[*slot]*allocation{}

	for oldRounds > 1 && j.healthy.nodes < j.MaxNodes {
		m := r.cheapest()
		if m == nil {
			break
		}

		if m.harm() > harmless {
			r.harmed = append(r.harmed, m.holder)
		}
		previousHolders[m] = m.holder
		p.move(m, j)

		if j.rounds(j.healthy) < oldRounds {
			return true
		}
	}

	p.undo(previousHolders)
	return false
}

// replaceIfUnreliable swaps an unreliable machine for reliable ones. It uses only replacements that no other job
// needs, and changes nothing if there are too few.
func (p *plan) replaceIfUnreliable(m *slot) {
	j := m.holder
	if !m.Unreliable || j == nil || j.Problems[m.ID] != 0 || j.healthy.nodes < j.MinNodes {
		return
	}

	oldRounds := j.rounds(j.healthy)
	previousHolders := map[*slot]*allocation{m: j}
	p.move(m, nil)

	for j.rounds(j.healthy) > oldRounds && j.healthy.nodes < j.MaxNodes {
		other := request{plan: p, job: j}.cheapest()
		if other == nil || other.Unreliable || other.harm() > harmless {
			p.undo(previousHolders)
			return
		}
		previousHolders[other] = other.holder
		p.move(other, j)
	}

	// Undo a replacement that slows the job, because the job would just take the unreliable machine back. The
	// exception is a job that is limited to one machine, which has no room to take it back.
	if j.rounds(j.healthy) > oldRounds && j.MaxNodes > m.Nodes {
		p.undo(previousHolders)
	}
}

// undo returns machines to their previous jobs.
func (p *plan) undo(previousHolders map[*slot]*allocation) {
	for m, holder := range previousHolders {
		p.move(m, holder)
	}
}

// addSpare gives an idle machine to a running job as a spare, and reports whether it did.
//
// A job may have one machine more than MaxNodes allows in its roster. It gets that extra machine only once all its
// other machines are training. Otherwise the spare could be ready first, and take the place of a larger machine.
func (p *plan) addSpare(j *allocation) bool {
	if !j.hasStarted() || j.healthy.nodes > j.MaxNodes {
		return false
	}

	isStarting := func(m *slot) bool {
		trainsJob := m.Job == j.ID && m.Trains
		return m.holder == j && j.Problems[m.ID] == 0 && !trainsJob
	}
	if j.healthy.nodes == j.MaxNodes && slices.ContainsFunc(p.machines, isStarting) {
		return false
	}

	for _, m := range p.machines {
		isFree := m.holder == nil && !m.Unreliable
		if isFree && j.Problems[m.ID] == 0 && j.Fits(m.Hardware) {
			p.move(m, j)
			return true
		}
	}
	return false
}

// retryIdle gives a job all idle machines that fit, if they would make it faster, even though it has had
// problems with them.
func (p *plan) retryIdle(j *allocation) {
	var idle []*slot
	var withIdle capacity // the job's own machines and the idle ones
	for _, m := range p.machines {
		switch {
		case m.holder == j:
			withIdle = withIdle.add(1, m.Hardware)
		case m.holder == nil && j.Fits(m.Hardware):
			idle = append(idle, m)
			withIdle = withIdle.add(1, m.Hardware)
		}
	}

	if j.healthy.nodes < j.MaxNodes && j.rounds(withIdle) < j.rounds(j.healthy) {
		for _, m := range idle {
			p.move(m, j)
		}
	}
}

func (p *plan) runningJobs(owner string) (n int) {
	for _, j := range p.jobs {
		if j.Owner == owner && j.hasStarted() {
			n++
		}
	}
	return n
}
