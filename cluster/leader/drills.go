package leader

import (
	"fmt"
	"slices"

	"carillon/cluster/ledger"
	"carillon/job"
	"carillon/train/roster"
)

// This file handles drills: failures and joins that a user has scripted with --drill, to test fault tolerance.

// fireDrill records that a drill that kills the coordinator is due. The leader then kills itself. A drill is due
// as soon as the preceding step is done, so that the leader dies during the drill's step.
func fireDrill(v *view) decision {
	if len(v.job.Info.Drills) == 0 {
		return decision{}
	}

	done := uint64(0)
	for _, n := range v.nodes {
		done = max(done, v.stepOf(&n.heartbeat))
	}

	for _, d := range v.job.Info.Drills {
		killsLeader := d.Kind == job.DrillKill && d.Target == job.DrillCoordinator
		isDue := done > 0 && d.Step <= done+1
		if killsLeader && isDue && !slices.Contains(v.job.Fired, d) {
			return decision{entry: &ledger.Entry{Drill: &d}, reason: fmt.Sprintf("drill %v: step %d is done", d, done)}
		}
	}
	return decision{}
}

// firedDrills returns the drills that have happened: coordinator kills, and joins whose node has entered a roster.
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

// holdsForJoiner reports whether rank 0 must keep waiting after a step, because a drill lets a node join there. The
// wait ends when each such node
//   - is a member, or
//   - is ready, but stays a spare because all lanes are taken, or
//   - has joined and died before, and the job has come back to this step by resuming from a checkpoint.
func (v *view) holdsForJoiner(step uint64) bool {
	var joiners []string
	for _, d := range v.job.Info.Drills {
		if d.Kind == job.DrillJoin && d.Step == step {
			joiners = append(joiners, d.Target)
		}
	}

	isReady := map[string]bool{}
	for _, n := range v.nodes {
		if n.heartbeat.JoinAfter == step {
			joiners = append(joiners, n.heartbeat.Name)
		}
		if n.heartbeat.Ready && v.alive(n) {
			isReady[n.heartbeat.Name] = true
		}
	}

	if len(joiners) == 0 {
		return true // No joining node is known yet, so wait for its first heartbeat.
	}

	allLanesTaken := len(v.job.Roster.Members) >= v.spec.Lanes
	for _, name := range joiners {
		isMember := hasMemberNamed(v.job.Roster, name)
		isSpare := allLanesTaken && isReady[name]
		hasDied := hadMemberNamed(v.job, name) && !isReady[name]
		if !isMember && !isSpare && !hasDied {
			return true
		}
	}
	return false
}
