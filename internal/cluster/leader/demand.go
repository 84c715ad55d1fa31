package leader

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"carillon/internal/cluster/schedule"
	"carillon/internal/cluster/wire"
	"carillon/job"
	"carillon/train/roster"
)

// This file describes a job to the scheduler. Its rules are pure, like those in decide.go.

// machineHistory is what the leader has seen of a job's machines. Its map is replaced, never modified.
type machineHistory struct {
	problems map[job.NodeID]problem // also of machines that have moved on
	startup  time.Duration          // the longest that one of its nodes took to become ready; 0: not measured
	lastHad  time.Time              // when it last had min_nodes, on the ledger's clock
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

// problem is the last one that a machine had with a job.
type problem struct {
	kind   schedule.Problem
	at     time.Time
	starts int   // see wire.MachineHeartbeat.FailedStarts
	err    error // of the last start
}

const (
	// problemTimeout is how long a job avoids a machine.
	problemTimeout = 10 * time.Minute
	// minStartup is the least that a move costs, and unknownStartup what it is taken to cost until it is measured.
	minStartup     = 3 * time.Second
	unknownStartup = 10 * time.Minute
)

// isAssigned reports whether a machine works for the job, or is on its way there.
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

// observeMachines returns the next leaderMemory.machines.
func (v *view) observeMachines() machineHistory {
	seen := v.memory.machines
	seen.problems = map[job.NodeID]problem{}
	for _, m := range v.machines {
		p, had := v.memory.machines.problems[m.heartbeat.ID]
		if v.isAssigned(m) {
			kind, isReady := v.problemOf(m)
			had = kind != 0 || had && !isReady
			if kind != 0 {
				p = problem{kind: kind, at: v.now}
			}
			if !isReady {
				p.starts, p.err = v.failedStartsOf(m)
			}
		}
		if had {
			seen.problems[m.heartbeat.ID] = p
		}
	}
	for _, n := range v.nodes {
		if n.heartbeat.Ready {
			seen.startup = max(seen.startup, minStartup, n.heartbeat.Startup)
		}
	}
	if v.assignedNodes() >= v.needs().MinNodes {
		seen.lastHad = v.clock
	}
	return seen
}

// problemOf says whether an assigned machine helps the job.
func (v *view) problemOf(m *machineState) (_ schedule.Problem, isReady bool) {
	failsAgain := v.isFailing(m) && m.heartbeat.Failures >= maxFailures // One crash must not give the machine to another job.
	neverStarts := v.machineError(m) != "" && m.heartbeat.FailedStarts >= maxFailedStarts
	if failsAgain || neverStarts {
		return schedule.Failing, false
	}
	i := slices.IndexFunc(v.nodes, func(n *nodeState) bool {
		return n.machine() == m.name && n.heartbeat.Ready && v.trains(n) && v.mayTrain(n.heartbeat)
	})
	if i < 0 {
		if v.now.Sub(v.lastSignOf(m)) > max(time.Minute, 3*cmp.Or(v.memory.machines.startup, unknownStartup)) {
			return schedule.Degraded, false
		}
		return 0, false
	}
	b := v.rosterHeartbeat(v.nodes[i])
	outpaces := func(n *nodeState) bool { return v.trains(n) && b.Pace.IsMuchSlowerThan(n.heartbeat.Pace) }
	switch {
	case roster.KeptOut(v.now, v.job.Roster, b) != "":
		return schedule.Failing, true
	case b.CannotStore || slices.ContainsFunc(v.nodes, outpaces):
		return schedule.Degraded, true
	}
	return 0, true
}

// lastSignOf returns when a machine was assigned, or last had a node that was ready.
func (v *view) lastSignOf(m *machineState) time.Time {
	last := v.assigned[m.heartbeat.ID].Since
	for _, n := range v.nodes {
		if n.machine() == m.name && n.heartbeat.Ready && n.lastSeen.After(last) {
			last = n.lastSeen
		}
	}
	return last
}

// needs returns what the job needs, of any pool.
func (v *view) needs() schedule.Needs {
	s := &v.spec
	most := max(1, roster.MaxMembers(s.Lanes, s.MaxNodes))
	return schedule.Needs{
		Lanes: s.Lanes, MinNodes: max(1, min(s.MinNodes, most)), MaxNodes: most, DeviceKind: s.DeviceKind, Memory: v.job.Scheduling.Memory,
	}
}

// pool returns the pool that has trained the job, or else the best one. That does not depend on which machines are idle or silent,
// because the job's bits depend on it.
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

func (v *view) forScheduler(stepSeconds float64) schedule.Job {
	seen := v.memory.machines
	j := schedule.Job{
		ID: v.job.ID, Owner: v.job.Owner, Priority: v.job.Scheduling.Priority, Needs: v.needs(),
		Startup:   cmp.Or(seen.startup, unknownStartup),
		Remaining: time.Duration(stepSeconds * max(1, float64(v.lastStep())-float64(v.step())) * float64(time.Second)),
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
