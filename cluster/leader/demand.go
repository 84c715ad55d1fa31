package leader

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"carillon/cluster/schedule"
	"carillon/cluster/wire"
	"carillon/job"
	"carillon/train/roster"
)

// This file describes a job to the scheduler. Its functions are pure (see decide.go).

// machineHistory is what the leader has seen of a job's machines. Its map is copy-on-write.
type machineHistory struct {
	problems map[job.NodeID]problem // keyed by machine, including machines that now work for other jobs
	startup  time.Duration          // the longest time that a node of the job took to become ready; 0: not measured
	lastHad  time.Time              // when the job last had min_nodes nodes, on the ledger's clock
}

// startError says why a machine has failed to start the job, or returns "".
func (h machineHistory) startError() string {
	for _, id := range slices.Sorted(maps.Keys(h.problems)) {
		if p := h.problems[id]; p.kind == schedule.Failing && p.err != nil {
			return wire.Shorten(p.err.Error(), maxErrorSize)
		}
	}
	return ""
}

// problem describes the last trouble that a machine had with a job.
type problem struct {
	kind   schedule.Problem
	at     time.Time
	starts int   // how often the machine's nodes have failed since the job's last new step
	err    error // error of the last start
}

const (
	// problemTimeout is how long a job avoids a machine after the job last failed or ran poorly on it.
	problemTimeout = 10 * time.Minute
	// The scheduler takes a job's startup time as the cost of moving a machine to it. minStartup is a lower bound for
	// the measured time.
	minStartup = 3 * time.Second
	// unknownStartup is assumed until the job's startup time has been measured.
	unknownStartup = 10 * time.Minute
)

// isAssigned reports whether the scheduler has given a machine to the job. The machine may not have started it yet.
func (v *view) isAssigned(m *machineState) bool { return v.assigned[m.heartbeat.ID].Job == v.job.ID }

// assignedNodes returns how many nodes the job can expect from its machines.
func (v *view) assignedNodes() (n int) {
	for _, m := range v.machines {
		if v.isAssigned(m) && v.memory.machines.problems[m.heartbeat.ID].kind != schedule.Failing {
			n += m.hardware().Nodes
		}
	}
	return n
}

// observeMachines returns the history of the job's machines, updated with the last heartbeats.
func (v *view) observeMachines() machineHistory {
	history := v.memory.machines
	history.problems = map[job.NodeID]problem{}

	for _, m := range v.machines {
		if p, hasProblem := v.updatedProblem(m); hasProblem {
			history.problems[m.heartbeat.ID] = p
		}
	}

	for _, n := range v.nodes {
		if n.heartbeat.Ready {
			history.startup = max(history.startup, minStartup, n.heartbeat.Startup)
		}
	}

	if v.assignedNodes() >= v.needs().MinNodes {
		history.lastHad = v.clock
	}
	return history
}

// updatedProblem returns the problem to remember of a machine, if there is one. An earlier problem is kept until the
// machine has a different one, or has a ready node in this job.
func (v *view) updatedProblem(m *machineState) (_ problem, hasProblem bool) {
	p, hadProblem := v.memory.machines.problems[m.heartbeat.ID]
	if !v.isAssigned(m) {
		return p, hadProblem
	}

	kind, isReady := v.problemOf(m)
	if kind != 0 {
		p = problem{kind: kind, at: v.now}
	}
	if isReady {
		return p, kind != 0
	}

	p.starts, p.err = v.failedStartsOf(m)
	return p, kind != 0 || hadProblem
}

// problemOf returns the problem of an assigned machine, or 0 if it has none, and whether it has a node that is ready.
func (v *view) problemOf(m *machineState) (_ schedule.Problem, isReady bool) {
	// Require repeated failures, so that the job does not lose a machine after a single crash.
	failsAgain := v.isFailing(m) && m.heartbeat.Failures >= maxFailures
	neverStarts := v.machineError(m) != "" && keepsFailing(m.heartbeat.FailedStarts)
	if failsAgain || neverStarts {
		return schedule.Failing, false
	}

	ready := v.readyNodeOn(m)
	if ready == nil {
		patience := max(time.Minute, 3*cmp.Or(v.memory.machines.startup, unknownStartup))
		if v.now.Sub(v.lastSignOf(m)) > patience {
			return schedule.Degraded, false
		}
		return 0, false
	}

	node := v.rosterHeartbeat(ready)
	isMuchFaster := func(other *nodeState) bool {
		return v.trains(other) && node.Pace.IsMuchSlowerThan(other.heartbeat.Pace)
	}
	switch {
	case roster.KeptOut(v.now, v.job.Roster, node) != "":
		return schedule.Failing, true
	case node.CannotStore || slices.ContainsFunc(v.nodes, isMuchFaster):
		return schedule.Degraded, true
	}
	return 0, true
}

// readyNodeOn returns a node on a machine that is ready, healthy and allowed to train the job, or nil.
func (v *view) readyNodeOn(m *machineState) *nodeState {
	for _, n := range v.nodes {
		if n.machine() == m.name && n.heartbeat.Ready && v.trains(n) && v.mayTrain(n.heartbeat) {
			return n
		}
	}
	return nil
}

// lastSignOf returns the time of the last heartbeat from a ready node on m, or of m's assignment if that is later.
func (v *view) lastSignOf(m *machineState) time.Time {
	last := v.assigned[m.heartbeat.ID].Since
	for _, n := range v.nodes {
		if n.machine() == m.name && n.heartbeat.Ready && n.lastSeen.After(last) {
			last = n.lastSeen
		}
	}
	return last
}

// needs returns the job's requirements for machines. It leaves Needs.Pool empty, for the caller to set.
func (v *view) needs() schedule.Needs {
	s := &v.spec
	maxNodes := max(1, roster.MaxMembers(s.Lanes, s.MaxNodes))
	return schedule.Needs{
		Lanes:      s.Lanes,
		MinNodes:   max(1, min(s.MinNodes, maxNodes)),
		MaxNodes:   maxNodes,
		DeviceKind: s.DeviceKind,
		Memory:     v.job.Scheduling.Memory,
	}
}

// pool returns the pool that the job's machines must belong to, or "" for any. A pool is a class of machines that
// compute bitwise equal results, such as "cpu". A job that has trained keeps its pool, and a new job gets the one
// with the most capacity. That capacity includes machines that are busy with other jobs or briefly silent. Otherwise
// the pool, and with it the trained weights, would depend on when the job was submitted.
func (v *view) pool() string {
	if v.spec.Mixed {
		return ""
	}

	kind := v.job.Fingerprint.Kind
	if kind == "" && len(v.job.Roster.Members) == 0 {
		kind = bestKind(slices.DeleteFunc(v.workingMachines(), (*machineState).isOpening))
	}
	return schedule.Pool(kind)
}

// forScheduler describes the job for schedule.Next.
func (v *view) forScheduler(stepSeconds float64) schedule.Job {
	seen := v.memory.machines
	stepsLeft := max(1, float64(v.lastStep())-float64(v.step()))
	j := schedule.Job{
		ID:        v.job.ID,
		Owner:     v.job.Owner,
		Priority:  v.job.Scheduling.Priority,
		Needs:     v.needs(),
		Startup:   cmp.Or(seen.startup, unknownStartup),
		Remaining: time.Duration(stepSeconds * stepsLeft * float64(time.Second)),
		Waited:    v.clock.Sub(cmp.Or(seen.lastHad, v.job.Resized)),
		Problems:  map[job.NodeID]schedule.Problem{},
	}
	j.Pool = v.pool()

	for id, p := range seen.problems {
		if v.now.Sub(p.at) < problemTimeout {
			j.Problems[id] = p.kind
		}
	}
	return j
}
