package leader

import (
	"fmt"
	"slices"

	"carillon/cluster/ledger"
	"carillon/job"
	"carillon/train/roster"
)

// This file holds the leader's rules for drills, which rehearse failures.

// fireDrill records that a drill is due. The leader then kills itself. It is due when the
// step before the drill's is done, so that the leader dies during the drill's step.
func fireDrill(v *view) decision {
	if len(v.job.Info.Drills) == 0 {
		return decision{}
	}
	done := uint64(0)
	for _, n := range v.nodes {
		done = max(done, v.stepOf(&n.heartbeat))
	}
	for _, d := range v.job.Info.Drills {
		if d.Kind == job.DrillKill && d.Target == job.DrillCoordinator && d.Step <= done+1 && done > 0 && !slices.Contains(v.job.Fired, d) {
			return decision{entry: &ledger.Entry{Drill: &d}, reason: fmt.Sprintf("drill %v: step %d is done", d, done)}
		}
	}
	return decision{}
}

// firedDrills returns the drills that have killed a coordinator, and those whose joiner is or was a member.
func firedDrills(j *ledger.Job) []job.Drill {
	fired := slices.Clone(j.Fired)
	for _, d := range j.Info.Drills {
		if d.Kind == job.DrillJoin && (hadMemberNamed(j, d.Target) || hasMemberNamed(j.Roster, d.Target)) {
			fired = append(fired, d)
		}
	}
	return fired
}

func hadMemberNamed(j *ledger.Job, name string) bool {
	return slices.ContainsFunc(j.Former, func(id job.NodeID) bool { return id.Name() == name })
}

func hasMemberNamed(r roster.Roster, name string) bool {
	return slices.ContainsFunc(r.Members, func(m roster.Member) bool { return m.Name == name })
}

// holdsForJoiner reports whether rank 0 must keep waiting after a step of a drill: a node
// that is to join after this step is neither a member nor, if all lanes are taken, ready
// as a spare. If the step is repeated after that node has joined and died, nobody waits for it.
func (v *view) holdsForJoiner(step uint64) bool {
	var names []string
	for _, d := range v.job.Info.Drills {
		if d.Kind == job.DrillJoin && d.Step == step {
			names = append(names, d.Target)
		}
	}
	ready := map[string]bool{}
	for _, n := range v.nodes {
		if n.heartbeat.JoinAfter == step {
			names = append(names, n.heartbeat.Name)
		}
		ready[n.heartbeat.Name] = ready[n.heartbeat.Name] || n.heartbeat.Ready && v.alive(n)
	}
	full := len(v.job.Roster.Members) >= v.spec.Lanes
	for _, name := range names {
		died := hadMemberNamed(v.job, name) && !ready[name]
		if !hasMemberNamed(v.job.Roster, name) && !(full && ready[name]) && !died {
			return true
		}
	}
	return len(names) == 0
}
