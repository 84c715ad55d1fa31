package reproduce

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"carillon"
	"carillon/job"
)

// reproduceParent trains the parent of a fork again, up to the step of the fork. The fork then starts from that new checkpoint, so
// the original one need not exist any more.
func (x *reproduction) reproduceParent(ctx context.Context) error {
	fork := x.recorded.Fork
	if !x.recorded.IsFork() || x.From >= fork.Step {
		return nil
	}

	// The ancestors may have other datasets, so only the other paths apply to them.
	dir, _ := job.SplitForkPoint(x.spec.ForkFrom)
	var moved []string
	for _, change := range x.Changes {
		switch key, value, _ := strings.Cut(change, "="); {
		case key == "fork_from":
			dir, _ = job.SplitForkPoint(value)
		case !strings.Contains(key, "datasets"):
			moved = append(moved, change)
		}
	}

	if x.result.Last < fork.Step || x.From > 0 {
		return job.BadInput(fmt.Errorf("the steps up to %d were trained before the fork; to check some of them, reproduce %s",
			fork.Step, dir))
	}

	// The failures are injected into the run's own steps.
	o := Options{Runner: x.Runner, Nodes: x.Nodes, Out: filepath.Join(x.Out, "parent"), Steps: fork.Step, Store: x.Store}
	o.Changes = moved
	if local, ok := o.Runner.(carillon.Local); ok {
		local.Drills = nil
		o.Runner = local
	}

	x.env.Note(fmt.Sprintf("the run is a fork: training %s again up to step %d", dir, fork.Step))
	parent, err := Run(ctx, x.env, dir, o)
	if err != nil {
		return fmt.Errorf("the parent %s: %w", dir, err)
	}

	x.parent = o.Out
	x.result.Warnings = append(x.result.Warnings, parent.Warnings...)
	if !parent.Equal {
		x.result.Step = parent.Step
		x.result.Difference = parent.Difference
		for _, c := range parent.Causes {
			x.result.add(c.Kind, "in the parent %s: %s", dir, c.Text)
		}
	}
	return nil
}
