package leader

import (
	"maps"
	"slices"
	"time"

	"carillon/cluster/api"
	"carillon/cluster/ledger"
	"carillon/cluster/schedule"
	"carillon/cluster/wire"
	"carillon/internal/timeouts"
	"carillon/job"
)

// scheduler records which machine works for which job. Leader.mu guards it.
type scheduler struct {
	at      time.Time                       // time of the last schedule
	cluster schedule.Cluster                // the jobs and machines of the last schedule
	history map[job.NodeID][]api.Assignment // the last maxAssignments assignments of each machine

	// assigned holds the current job of each live machine. Snapshots of a job (type view) share this map and read it
	// without the lock, so it is replaced as a whole and never modified afterwards.
	assigned map[job.NodeID]api.Assignment
	// hardware lists the distinct machine types seen in this Raft term, the newest first.
	hardware []schedule.Hardware
}

const (
	// scheduleInterval is how often the leader assigns machines.
	scheduleInterval = 250 * time.Millisecond
	maxAssignments   = 32
	maxHardware      = 64
)

// assignMachines decides which job each machine works for. It does nothing if this leader has just resumed from a stall,
// because another leader may have been elected meanwhile. A newly elected leader first gives the machines of running
// jobs time to report. l.mu is held.
func (l *Leader) assignMachines(now time.Time, state *ledger.State) {
	t := l.term
	open := state.OpenJobs()
	if now.Sub(t.scheduler.at) < scheduleInterval || now.Sub(l.wokeAt) < deposeTime {
		return
	}

	wait := timeouts.Keepalive
	if slices.ContainsFunc(l.machines, func(m *machineState) bool { return m.unheard }) {
		wait = timeouts.Network
	}

	isNewLeader := t.scheduler.at.IsZero() && now.Sub(t.since) < wait
	hasRoster := func(j *ledger.Job) bool { return len(j.Roster.Members) > 0 }
	if isNewLeader && slices.ContainsFunc(open, hasRoster) {
		return
	}

	c := schedule.Cluster{Usage: map[string]float64{}}
	for owner, u := range state.Usage {
		c.Usage[owner] = u.At(l.clock(now)).Recent
	}

	for _, j := range open {
		s := t.stateOf(j)
		v := l.view(now, s, j)
		s.memory.machines = v.observeMachines()
		v.memory = s.memory // A view has a copy of the memory.

		mayRun := !j.Scheduling.Held && !j.IsCancelled() && s.whyUnclaimed(j) == ""
		if mayRun && v.spec.Lanes > 0 {
			c.Jobs = append(c.Jobs, v.forScheduler(s.records.stepSeconds))
		}
	}

	for _, m := range l.liveMachines(now) {
		if m.isPresent(now) && !m.isOpening() && !healthOf(state.Strikes, m).isQuarantined {
			c.Machines = append(c.Machines, t.scheduler.describe(now, state, m))
		}
	}

	for i, nextJob := range schedule.Next(c) {
		m := &c.Machines[i]
		if nextJob != m.Job {
			l.log.Info("assignment", "machine", m.ID.Name(), "from", m.Job, "to", nextJob)
			m.Job = nextJob
			m.For = 0
		}
	}

	t.scheduler.record(now, c)
	maps.DeleteFunc(t.scheduler.history, func(id job.NodeID, _ []api.Assignment) bool { return l.machines.byID(id) == nil })
}

// jobOf returns the job that a machine should work for, or nil. A machine that has not been scheduled yet keeps
// the job that it reports.
func (s *scheduler) jobOf(state *ledger.State, hb *wire.MachineHeartbeat) *ledger.Job {
	a, isKnown := s.assigned[hb.ID]
	if !isKnown {
		return state.BySubmission(hb.Submission)
	}

	if j := state.Jobs[a.Job]; j != nil && j.End == nil {
		return j
	}
	return nil
}

// describe converts the state of a machine for schedule.Next.
func (s *scheduler) describe(now time.Time, state *ledger.State, n *machineState) schedule.Machine {
	health := healthOf(state.Strikes, n)
	m := schedule.Machine{
		ID:         n.heartbeat.ID,
		Hardware:   n.heartbeat.Offer.Hardware(len(health.devices)),
		Unreliable: health.failures != "",
	}

	if j := s.jobOf(state, &n.heartbeat); j != nil {
		m.Job = j.ID
		m.Trains = hasMemberOn(j, n.name)
		if since := s.assigned[m.ID].Since; !since.IsZero() {
			m.For = now.Sub(since)
		}
	}

	return m
}

// record stores a new schedule, and adds it to the history of each machine.
func (s *scheduler) record(now time.Time, c schedule.Cluster) {
	s.at = now
	s.cluster = c
	s.assigned = map[job.NodeID]api.Assignment{}

	for _, m := range c.Machines {
		history := s.history[m.ID]
		if len(history) == 0 || history[len(history)-1].Job != m.Job {
			kept := history[max(0, len(history)+1-maxAssignments):]
			history = append(kept, api.Assignment{Job: m.Job, Since: now})
		}
		s.history[m.ID] = history
		s.assigned[m.ID] = history[len(history)-1]

		if !slices.Contains(s.hardware, m.Hardware) {
			kept := s.hardware[:min(len(s.hardware), maxHardware-1)]
			s.hardware = slices.Insert(kept, 0, m.Hardware)
		}
	}
}

// hasMachines reports whether a machine is assigned to a job.
func (s *scheduler) hasMachines(id job.ID) bool {
	return slices.ContainsFunc(s.cluster.Machines, func(m schedule.Machine) bool { return m.Job == id })
}

// whyQueued says why a job has no machines.
func (s *scheduler) whyQueued(id job.ID) string {
	i := slices.IndexFunc(s.cluster.Jobs, func(j schedule.Job) bool { return j.ID == id })
	if i < 0 {
		return "it has not been scheduled yet"
	}
	return s.cluster.WhyQueued(s.cluster.Jobs[i])
}
