package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"

	"carillon/checkpoint"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/objstore"
	"carillon/run"
	"carillon/run/lineage"
	"carillon/train"
)

// A fork starts as a copy of its parent's checkpoint in its own store, under its own identity. To the cluster, it is then a job that
// is resumed, and it no longer needs its parent.

// inheritance is what a fork copies from its parent.
type inheritance struct {
	parent *lineage.Parent
	store  objstore.Store

	// checkpoints has the candidates for the best checkpoint that the fork inherits, and last the one that it continues from.
	checkpoints []checkpoint.Manifest
}

// needsParent reports whether the job is a fork that lacks its first checkpoint. Call it after findStartingPoint.
func (t *training) needsParent() bool { return t.resumedStep < t.spec.Fork.Step }

// checkSparesParent returns an error if the job is a fork that would write into its parent's directory.
func (t *training) checkSparesParent() error {
	if !t.spec.IsFork() {
		return nil
	}

	dir, _ := job.SplitForkPoint(t.spec.ForkFrom)
	parent, parentErr := os.Stat(dir)
	own, ownErr := os.Stat(t.run.Dir)
	if parentErr == nil && ownErr == nil && os.SameFile(parent, own) {
		return job.BadInput(fmt.Errorf("output_dir: %s is the run that is forked, which stays as it is; choose a new directory", dir))
	}
	return nil
}

// findInheritance looks for the checkpoints that a fork copies.
func (t *training) findInheritance(ctx context.Context) (in inheritance, err error) {
	defer func() {
		if err != nil {
			err = job.BadInput(fmt.Errorf("fork_from: %w", err))
		}
	}()

	fork := t.spec.Fork
	dir, _ := job.SplitForkPoint(t.spec.ForkFrom)
	if in.parent, err = lineage.OpenParent(ctx, job.ForkPoint(dir, fork.Step)); err != nil {
		return in, err
	}

	var kept []checkpoint.Manifest
	if in.store, kept, err = in.parent.Checkpoints(ctx, t.storeAddr); err != nil {
		return in, err
	}
	start, err := in.parent.Find(kept, fork.Step)
	if err != nil {
		return in, err
	}

	switch {
	case start.Digest != fork.Digest:
		return in, fmt.Errorf("the checkpoint of step %d in %s has the digest %.12s, and the run has recorded %.12s",
			fork.Step, dir, start.Digest, fork.Digest)
	case !slices.EqualFunc(start.Params, t.plan.Trainables(), isSameParam):
		return in, errors.New("a fork cannot change the shapes of the trainable parameters; to start from the run's result, set init_from")
	case fork.InheritsBest() && start.BestSoFar != nil && t.spec.StopsEarly(start.BestSoFar.Since):
		return in, fmt.Errorf("early stopping would end the fork at once, because %d evaluations up to step %d have not improved: "+
			"raise early_stopping_patience, or fork from the best step, %d", start.BestSoFar.Since, fork.Step, start.BestSoFar.Best.Step)
	}

	for _, step := range t.inheritedCandidates(start) {
		m, err := in.parent.Find(kept, step)
		if err != nil {
			return in, fmt.Errorf("the best checkpoint up to step %d is gone, so the fork could not export it: %w; "+
				"fork from another step, or set load_best_model_at_end: false and max_loss_increase: 0", fork.Step, err)
		}
		in.checkpoints = append(in.checkpoints, m)
	}

	in.checkpoints = append(in.checkpoints, start)
	return in, nil
}

func isSameParam(a, b checkpoint.Param) bool {
	return a.Name == b.Name && slices.Equal(a.Shape, b.Shape)
}

// inheritedCandidates returns the steps before the checkpoint start that may become the fork's result.
func (t *training) inheritedCandidates(start checkpoint.Manifest) (steps []uint64) {
	for step := max(1, t.spec.Fork.FirstCandidate); step < start.Step; step++ {
		hasLowestLoss := start.BestSoFar != nil && step == start.BestSoFar.Best.Step
		isScoredLater := t.spec.ChoosesByScore() && step%uint64(t.spec.EvalSteps) == 0
		if hasLowestLoss || isScoredLater {
			steps = append(steps, step)
		}
	}
	return steps
}

// inherit copies the parent's metrics and checkpoints. If it is interrupted, resuming the job repeats it.
func (t *training) inherit(ctx context.Context, in inheritance) error {
	if err := t.inheritMetrics(in.parent); err != nil {
		return err
	}

	// The plan has the parent's settings for its device too, unless the parent was killed before it recorded them.
	if recipe.KeepsDeviceSettings(recipe.Changes(in.parent.Spec, t.spec)) {
		t.deviceSettings = cmp.Or(t.deviceSettings, in.checkpoints[len(in.checkpoints)-1].DeviceSettings)
	}

	var total, done int64
	for _, m := range in.checkpoints {
		total += m.Size
	}

	var mu sync.Mutex // guards done
	source := objstore.Counted(in.store, func(n int) {
		mu.Lock()
		defer mu.Unlock()

		done += int64(n)
		t.env.Progress("copying the parent's checkpoint, MB", int(done/1e6), int(total/1e6))
	})

	for _, m := range in.checkpoints {
		if m.Step <= t.resumedStep {
			continue // An earlier attempt has copied it.
		}
		if err := checkpoint.Copy(ctx, source, t.manifestForFork(m), t.store, t.run.Job); err != nil {
			return fmt.Errorf("copy the checkpoint of step %d from %s: %w", m.Step, in.parent.Dir, err)
		}
	}

	t.resumedStep = t.spec.Fork.Step
	t.run.Steps = t.resumedStep
	return t.run.Save()
}

// manifestForFork returns the manifest of a parent's checkpoint as the fork would have written it.
func (t *training) manifestForFork(m checkpoint.Manifest) checkpoint.Manifest {
	m.Identity = t.run.Identity
	m.DataHash = t.run.DataSHA256
	m.Spec = t.spec.Encode()
	m.Steps = t.spec.TotalSteps(t.data.train)
	m.DeviceSettings = t.deviceSettings

	fork := t.spec.Fork
	if !fork.InheritsBest() {
		m.BestSoFar = nil
	}
	if !fork.SameValidation {
		m.Eval = nil
	}

	isEvaluated := t.spec.EvalSteps > 0 && m.Step%uint64(t.spec.EvalSteps) == 0
	m.EvalDue = m.EvalDue && fork.SameValidation && isEvaluated
	return m
}

// inheritMetrics begins the run's curve with the parent's. It leaves out the losses that the fork measures on other examples.
func (t *training) inheritMetrics(parent *lineage.Parent) error {
	curve, err := parent.Curve()
	if err != nil {
		return err
	}
	curve = slices.DeleteFunc(curve, func(m train.Metrics) bool { return m.Step > parent.Step })

	hasSameDatasets := len(parent.Spec.Datasets) == len(t.spec.Datasets)
	hasSameWatch := recipe.WatchesAlike(parent.Spec, t.spec)
	keepComparable := func(e *train.Evaluation) {
		if !t.spec.Fork.SameValidation {
			*e = train.Evaluation{WatchLosses: e.WatchLosses}
		}
		if !hasSameDatasets {
			e.EvalLosses = nil
		}
		if !hasSameWatch {
			e.WatchLosses = nil
		}
	}

	for i := range curve {
		keepComparable(&curve[i].Evaluation)
		if initial := curve[i].Initial; initial != nil {
			keepComparable(initial)
		}
	}
	return writeMetrics(t.run.Path(run.MetricsFile), curve)
}
