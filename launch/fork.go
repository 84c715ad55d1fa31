package launch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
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
	if !t.spec.Fork.InheritsBest {
		return nil
	}

	for step := uint64(1); step < start.Step; step++ {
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
		if err := checkpoint.Copy(ctx, source, t.asOwn(m), t.store, t.run.Job); err != nil {
			return fmt.Errorf("copy the checkpoint of step %d from %s: %w", m.Step, in.parent.Dir, err)
		}
	}

	t.resumedStep = t.spec.Fork.Step
	t.run.Steps = t.resumedStep
	return t.run.Save()
}

// asOwn returns the manifest of a parent's checkpoint as the fork would have written it.
func (t *training) asOwn(m checkpoint.Manifest) checkpoint.Manifest {
	m.Identity = t.run.Identity
	m.DataHash = t.run.DataSHA256
	m.Spec = t.spec.Encode()
	m.DeviceSettings = t.deviceSettings

	fork := t.spec.Fork
	if !fork.InheritsBest {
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

// ForkableError is the error of a job that can go on as a fork. The message ends with that advice.
type ForkableError struct {
	Err  error
	Run  *run.Run // the run to fork
	Step uint64   // its newest checkpoint; 0 if it has none, and must be trained again instead
	Set  []string // the fork's changes to the recipe
}

func (e *ForkableError) Error() string { return e.Err.Error() }
func (e *ForkableError) Unwrap() error { return e.Err }

// withForkAdvice turns the refusal to resume from the checkpoint m into a *ForkableError, if a fork may have the plan's settings.
// Otherwise it says how to change them back.
func (t *training) withForkAdvice(refusal error, m checkpoint.Manifest, saved job.Spec) error {
	changes := recipe.Changes(saved, t.spec)
	earlier, err := run.Open(t.run.Dir)
	if err != nil || earlier.Identity != m.Identity || recipe.CheckFork(changes) != nil {
		return fmt.Errorf("%w; change the recipe back, or choose another %s", refusal, t.locationKey())
	}

	if t.spec.TotalSteps(earlier.Lineage.EpochRows) <= m.Step {
		return fmt.Errorf("%w; with these settings, no step follows step %d: fork the run from an earlier step, or with more steps",
			refusal, m.Step)
	}

	e := &ForkableError{Err: fmt.Errorf("%w; to continue with these settings, fork the run", refusal), Run: earlier, Step: m.Step}
	for _, c := range changes {
		e.Set = append(e.Set, c.Key+"="+c.To)
	}
	if !recipe.WatchesAlike(saved, t.spec) {
		e.Set = append(e.Set, "watch="+t.spec.Watch, fmt.Sprint("watch_tokens=", t.spec.WatchTokens))
	}
	return e
}

// withSkipAdvice turns the error about a gradient that is not finite into a *ForkableError, which names the records and the steps to
// skip. It returns other errors unchanged.
func (t *training) withSkipAdvice(ctx context.Context, err error) error {
	notFinite, ok := train.ParseNotFinite(err)
	if !ok {
		return err
	}

	if m, err := newestManifest(ctx, t.store, t.run.Job); err == nil {
		t.run.Steps = m.Step
		t.recordCheckpoint(ctx)
	}

	skipped := append(slices.Clone(t.spec.SkipSteps), notFinite.Step)
	cause := "the training may have diverged: try a lower learning_rate from an earlier step. To skip only this step"

	if notFinite.Examples != nil {
		records, readErr := t.recordsOf(ctx, notFinite.Examples)
		if readErr != nil {
			return fmt.Errorf("%w; their records cannot be looked up: %w", err, readErr)
		}

		skipped = append(skipped, t.plan.StepsWith(notFinite.Examples, notFinite.Step)...)
		cause = fmt.Sprintf("it comes from %s. To skip every step that trains on that", summarizeRecords(records))
	}

	advice := "fork the run"
	if t.run.Steps == 0 {
		advice = "train again"
	}

	slices.Sort(skipped)
	return &ForkableError{
		Err: fmt.Errorf("step %d: the %w in two attempts, and the devices pass their test; %s, %s",
			notFinite.Step, notFinite.Unwrap(), cause, advice),
		Run:  t.run,
		Step: t.run.Steps,
		Set:  []string{"skip_steps=" + string(job.Canonical(slices.Compact(skipped)))},
	}
}

// recordsOf returns the file and line of the records in some examples of the shard.
func (t *training) recordsOf(ctx context.Context, examples []int) ([]string, error) {
	if err := t.readSource(ctx); err != nil {
		return nil, err
	}
	if err := t.plan.LoadData(ctx, t.env); err != nil {
		return nil, err
	}
	return t.plan.Records(ctx, examples)
}

func summarizeRecords(records []string) string {
	const maxShown = 16

	if len(records) == 1 {
		return "the record " + records[0]
	}

	text := "among the records " + strings.Join(records[:min(maxShown, len(records))], ", ")
	if more := len(records) - maxShown; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
