package launch

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"carillon/checkpoint"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/run"
	"carillon/train"
)

// ForkableError is the error of a job that can go on with changed settings: as a fork, or from its start if it has no checkpoint. The
// message ends with that advice.
type ForkableError struct {
	Err  error
	Run  *run.Run // the run to fork
	Step uint64   // its newest checkpoint; 0 if it has none, and must be trained again instead
	Set  []string // the fork's changes to the recipe
}

func (e *ForkableError) Error() string { return e.Err.Error() }
func (e *ForkableError) Unwrap() error { return e.Err }

// withForkAdvice turns the refusal to resume from the checkpoint m into a *ForkableError, if a fork may have the plan's settings.
// Otherwise it says how to change them back. otherFiles are the changes of datasets' paths.
func (t *training) withForkAdvice(refusal error, m checkpoint.Manifest, saved job.Spec, otherFiles []string) error {
	changes := recipe.Changes(saved, t.spec)
	earlier, err := run.Open(t.run.Dir)
	if err != nil || earlier.Identity != m.Identity || recipe.CheckFork(changes) != nil {
		return fmt.Errorf("%w; change the recipe back, or choose another %s", refusal, t.locationKey())
	}

	beginsEpochs := otherFiles != nil && t.spec.MaxSteps == 0
	if t.spec.TotalSteps(earlier.Lineage.EpochRows) <= m.Step && !beginsEpochs {
		return fmt.Errorf("%w; with these settings, no step follows step %d: fork the run from an earlier step, or with more steps",
			refusal, m.Step)
	}

	e := &ForkableError{Err: fmt.Errorf("%w; to continue with these settings, fork the run", refusal), Run: earlier, Step: m.Step}
	for _, c := range changes {
		e.Set = append(e.Set, c.Key+"="+c.To)
	}
	e.Set = append(e.Set, otherFiles...)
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
		cause = blameRecords(records)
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

// blameRecords names the records that may cause a gradient that is not finite, and begins the advice.
func blameRecords(records []string) string {
	const maxShown = 16

	if len(records) == 1 {
		return fmt.Sprintf("the record %s causes it. To skip the steps that contain it", records[0])
	}

	list := strings.Join(records[:min(maxShown, len(records))], ", ")
	if more := len(records) - maxShown; more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	return fmt.Sprintf("one of the records %s causes it. To skip the steps that contain them", list)
}
