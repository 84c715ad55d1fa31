package finish

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"carillon/checkpoint"
	"carillon/eval"
	"carillon/export"
	"carillon/predict"
	"carillon/run"
)

// Export writes the job's best checkpoint to dir if the recipe asks for that, and otherwise its newest.
func (j Job) Export(ctx context.Context, dir string) (export.Result, error) {
	best, err := j.chooseCheckpoint(ctx)
	if err != nil {
		return export.Result{}, fmt.Errorf("choose the best checkpoint by %s: %w", j.Metric.Key, err)
	}

	result, err := j.exportCheckpoint(ctx, best, dir)
	if err != nil {
		return export.Result{}, fmt.Errorf("export: %w", err)
	}

	if note := result.Precision.Note(); note != "" {
		j.Env.Note(note)
	}
	if warning := result.Precision.Warning(); warning != "" {
		j.Run.Warn(j.Env, warning)
	}
	return result, nil
}

// exportCheckpoint exports the named checkpoint to dir. An empty name selects the newest checkpoint, or the one with the
// lowest validation loss if the recipe asks for that.
func (j Job) exportCheckpoint(ctx context.Context, name, dir string) (export.Result, error) {
	r := j.Run
	stored := export.Job{ID: r.Job, Identity: r.Identity, Step: r.Steps, State: name, Locate: j.Env.Locate, Progress: j.Env.Progress}
	return export.FromStore(ctx, j.Store, stored, dir, j.Spec.BaseModel)
}

// storedCheckpoints returns the run's checkpoints whose steps satisfy wanted, earliest first. A step that was saved again
// after a rollback has the same bits, and is returned only once. After an error, the list may be incomplete.
func (j Job) storedCheckpoints(ctx context.Context, wanted func(step uint64) bool) ([]checkpoint.Manifest, error) {
	all, err := checkpoint.List(ctx, j.Store, j.Run.Job)
	all = slices.DeleteFunc(all, func(m checkpoint.Manifest) bool {
		return m.Identity != j.Run.Identity || m.Step > j.Run.Steps || !wanted(m.Step)
	})

	slices.SortStableFunc(all, func(a, b checkpoint.Manifest) int { return int(a.Step) - int(b.Step) })
	return slices.CompactFunc(all, func(a, b checkpoint.Manifest) bool { return a.Step == b.Step }), err
}

// openCheckpoint exports a checkpoint to a temporary directory, and loads it as a model. The caller must call release
// before it opens another checkpoint.
//
// If shareWith is a loaded adapter, the new model reuses its base weights and compiled programs, and is closed
// with it. shareWith may be nil.
func (j Job) openCheckpoint(
	ctx context.Context, state checkpoint.Manifest, shareWith *predict.Model,
) (m *predict.Model, release func(), err error) {
	dir := j.Run.Path(".state")
	removeDir := func() { _ = os.RemoveAll(dir) }
	defer func() {
		if err != nil {
			removeDir()
		}
	}()

	if _, err := j.exportCheckpoint(ctx, state.Name(), dir); err != nil {
		return nil, nil, err
	}

	if shareWith != nil && !shareWith.IsFull {
		m, err = shareWith.OpenBeside(ctx, dir)
		return m, removeDir, err
	}

	m, err = predict.Open(ctx, j.Env, dir)
	if err != nil {
		return nil, nil, err
	}

	release = func() {
		m.Close()
		removeDir()
	}
	return m, release, nil
}

// chooseCheckpoint scores the candidate checkpoints by metric_for_best_model, records the scores in the run, and returns
// the name of the best. Ties go to the lower loss, and then to the earlier checkpoint. It returns "" if the job
// exports its last checkpoint, or chooses by the loss.
func (j Job) chooseCheckpoint(ctx context.Context) (name string, err error) {
	if !j.Spec.ChoosesByScore() {
		return "", nil
	}

	states, err := j.evaluatedCheckpoints(ctx)
	if err != nil {
		return "", err
	}
	d, err := j.validation(ctx)
	if err != nil {
		return "", err
	}

	choice := &run.Choice{Metric: j.Metric.Key}
	for i, state := range states {
		j.Env.Progress("scoring the checkpoints", i, len(states))
		scored, err := j.scoreCheckpoint(ctx, state, d)
		if err != nil {
			return "", fmt.Errorf("step %d: %w", state.Step, err)
		}
		choice.States = append(choice.States, scored)
	}

	j.Run.Choice = choice
	return choice.Best().Checkpoint, nil
}

// scoreCheckpoint computes a checkpoint's metric_for_best_model on the validation set d.
func (j Job) scoreCheckpoint(ctx context.Context, state checkpoint.Manifest, d *eval.Data) (run.ScoredState, error) {
	m, release, err := j.openCheckpoint(ctx, state, nil)
	if err != nil {
		return run.ScoredState{}, err
	}
	defer release()

	metric := j.Metric
	result, err := eval.EvaluateData(ctx, m, d, eval.Options{FitThreshold: true}.For(metric, j.Answers))
	if err != nil {
		return run.ScoredState{}, err
	}
	return run.ScoredState{Step: state.Step, Checkpoint: state.Name(), Values: result.Scores().Values.Only(metric)}, nil
}

// evaluatedCheckpoints returns the candidates for the best checkpoint. It is an error if one is missing from the store,
// because choosing among the rest could export a different model than a repeat of the job would.
func (j Job) evaluatedCheckpoints(ctx context.Context) ([]checkpoint.Manifest, error) {
	steps := j.TotalSteps
	isCandidate := func(step uint64) bool {
		return step == j.Run.Steps || (step > 0 && j.Spec.CountsForBest(step, steps))
	}

	want := 0
	for step := range j.Run.Steps {
		if isCandidate(step + 1) {
			want++
		}
	}

	// An error from listing the store matters only if a candidate is missing.
	states, err := j.storedCheckpoints(ctx, isCandidate)
	if len(states) < want {
		return nil, errors.Join(fmt.Errorf(
			"the store has %d of the %d evaluated checkpoints; resume with metric_for_best_model: loss, or train the job again",
			len(states), want), err)
	}
	return states, nil
}
