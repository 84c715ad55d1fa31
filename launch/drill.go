package launch

import (
	"fmt"
	"slices"
	"strings"

	"carillon/job"
)

// nodeNames returns the names of a job's nodes: n1 to nN, and the joiners of drills.
func nodeNames(spec job.Spec, drills []job.Drill) []string {
	var names []string
	for i := range spec.Nodes {
		names = append(names, fmt.Sprintf("n%d", i+1))
	}
	for _, d := range drills {
		if d.Kind == job.DrillJoin {
			names = append(names, d.Target)
		}
	}
	return names
}

// checkDrills refuses drills that can never fire: for a node that does not exist, for a
// joiner that already exists, or after the last step, if the recipe sets it.
func checkDrills(spec job.Spec, drills []job.Drill) error {
	initial := nodeNames(spec, nil)
	all := nodeNames(spec, drills)
	var joined []string
	for _, d := range drills {
		last := uint64(spec.MaxSteps)
		if d.Kind == job.DrillJoin && last > 0 {
			last-- // a step must remain after the join
		}
		switch {
		case d.Kind == job.DrillJoin && slices.Contains(initial, d.Target):
			return fmt.Errorf("drill %v: %s is in the job from the start; name a new node, such as n%d", d, d.Target, spec.Nodes+1)
		case d.Kind == job.DrillJoin && slices.Contains(joined, d.Target):
			return fmt.Errorf("drill %v: another drill already adds %s", d, d.Target)
		case d.Kind == job.DrillKill && d.Target != job.DrillCoordinator && !slices.Contains(all, d.Target):
			return fmt.Errorf("drill %v: there is no node %s, only %s", d, d.Target, strings.Join(all, ", "))
		case spec.MaxSteps > 0 && d.Step > last:
			return fmt.Errorf("drill %v: it would never fire: the job has %d steps; expected a step up to %d", d, spec.MaxSteps, last)
		}
		if d.Kind == job.DrillJoin {
			joined = append(joined, d.Target)
		}
	}
	return nil
}

// unfiredDrill returns an error if a drill did not happen, unless the job was stopped before its last step.
func (w *watcher) unfiredDrill(f *fleet) error {
	if w.status.End.Step < w.status.Steps || w.status.End.Stopped != "" {
		return nil
	}
	for _, d := range f.local.Drills {
		fired := slices.Contains(w.status.Fired, d)
		if d.Kind == job.DrillKill && d.Target != job.DrillCoordinator {
			fired = f.killedBySignal(d.Target)
		}
		if !fired {
			return fmt.Errorf("drill %v has not fired in %d steps", d, w.status.Step)
		}
	}
	return nil
}
