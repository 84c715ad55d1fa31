package launch

import (
	"fmt"
	"slices"
	"strings"

	"carillon/job"
	"carillon/train/roster"
)

// nodeNames returns the names of a job's nodes: n1, n2 and so on for the initial ones, followed by those that drills
// add later. A drill is a scripted event that tests fault tolerance: at a given step, it kills a process or adds a node.
func nodeNames(nodes int, drills []job.Drill) []string {
	var names []string
	for i := range nodes {
		names = append(names, fmt.Sprintf("n%d", i+1))
	}
	for _, d := range drills {
		if d.Kind == job.DrillJoin {
			names = append(names, d.Target)
		}
	}
	return names
}

// checkDrills rejects drills that could never happen. A step beyond the end of the job is detected only if max_steps
// is set, because with num_epochs the last step depends on the data.
func checkDrills(batching job.Batching, placement job.Placement, drills []job.Drill) error {
	all := nodeNames(placement.Nodes, drills)
	for i, d := range drills {
		last := uint64(batching.MaxSteps)
		if d.Kind == job.DrillJoin && last > 0 {
			last-- // A step must remain after the join.
		}

		switch {
		case batching.MaxSteps > 0 && d.Step > last:
			return fmt.Errorf("drill %v: it would never fire: the job has %d steps; expected a step up to %d", d, batching.MaxSteps, last)
		case d.Kind == job.DrillJoin:
			if err := checkJoin(batching.Lanes, placement, d, slices.Concat(drills[:i], drills[i+1:])); err != nil {
				return fmt.Errorf("drill %v: %w", d, err)
			}
		case d.Target != job.DrillCoordinator && !slices.Contains(all, d.Target):
			return fmt.Errorf("drill %v: there is no node %s, only %s", d, d.Target, strings.Join(all, ", "))
		}
	}
	return nil
}

// checkJoin checks that a join drill names a new node, and that the roster has a free place for it at that step.
func checkJoin(lanes int, placement job.Placement, join job.Drill, others []job.Drill) error {
	if slices.Contains(nodeNames(placement.Nodes, nil), join.Target) {
		return fmt.Errorf("%s is in the job from the start; name a new node, such as n%d", join.Target, placement.Nodes+1)
	}

	// The new roster is announced during step join.Step+1, and applies from the step after that.
	firstStep := join.Step + 2
	nodes := placement.Nodes
	for _, d := range others {
		joins := d.Kind == job.DrillJoin
		switch {
		case joins && d.Target == join.Target:
			return fmt.Errorf("another drill already adds %s", d.Target)
		case joins && d.Step == join.Step:
			return fmt.Errorf("%s joins after the same step; give each joiner its own step", d.Target)
		case d.Target == join.Target && d.Step < firstStep:
			return fmt.Errorf("%v would never fire: the first step of %s is %d; kill it then or later", d, d.Target, firstStep)
		}

		// Count the nodes that train at the time of the join.
		if d.Step > join.Step || d.Target == job.DrillCoordinator {
			continue
		}
		if joins {
			nodes++
		} else {
			nodes--
		}
	}

	if limit := roster.MaxMembers(lanes, placement.MaxNodes); nodes >= limit {
		return fmt.Errorf("it would add node number %d, but lanes and max_nodes allow %d; raise them, or kill a node first", nodes+1, limit)
	}
	return nil
}

// unfiredDrill returns an error if a drill did not happen, unless the job was stopped before its last step.
func (mon *monitor) unfiredDrill(f *fleet) error {
	if mon.status.End.Step < mon.status.Steps || mon.status.End.Stopped != "" {
		return nil
	}

	for _, d := range f.local.Drills {
		fired := slices.Contains(mon.status.Fired, d)
		if d.Kind == job.DrillKill && d.Target != job.DrillCoordinator {
			fired = f.killedBySignal(d.Target)
		}
		if !fired {
			return fmt.Errorf("drill %v has not fired in %d steps", d, mon.status.Step)
		}
	}
	return nil
}
