package launch

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"carillon/checkpoint"
	"carillon/eval"
	"carillon/model/export"
	"carillon/predict"
	"carillon/run"
)

// exportState exports the named checkpoint to dir. An empty name selects the job's result: see export.Job.State.
func (t *training) exportState(ctx context.Context, name, dir string) (export.Result, error) {
	r := t.run
	j := export.Job{ID: r.Job, Identity: r.Identity, Step: r.Steps, State: name, Progress: t.env.Progress}
	return export.FromStore(ctx, t.store, j, dir, t.spec.BaseModel)
}

// storedStates returns the run's checkpoints whose steps are wanted, earliest first. If a step was saved in several
// generations, which have the same bits, only one is returned.
func (t *training) storedStates(ctx context.Context, wanted func(step uint64) bool) ([]checkpoint.Manifest, error) {
	all, err := checkpoint.List(ctx, t.store, t.run.Job)
	all = slices.DeleteFunc(all, func(m checkpoint.Manifest) bool {
		return m.Identity != t.run.Identity || m.Step > t.run.Steps || !wanted(m.Step)
	})

	slices.SortStableFunc(all, func(a, b checkpoint.Manifest) int { return int(a.Step) - int(b.Step) })
	return slices.CompactFunc(all, func(a, b checkpoint.Manifest) bool { return a.Step == b.Step }), err
}

// withState opens a checkpoint as a model, for as long as use runs. An adapter shares the base model and the programs of
// beside, unless that is nil.
func (t *training) withState(ctx context.Context, state checkpoint.Manifest, beside *predict.Model, use func(*predict.Model) error) error {
	dir := t.run.Path(".state")
	defer os.RemoveAll(dir)
	if _, err := t.exportState(ctx, state.Name(), dir); err != nil {
		return err
	}

	if beside != nil && !beside.IsFull {
		m, err := beside.OpenBeside(ctx, dir)
		if err != nil {
			return err
		}
		return use(m)
	}

	m, err := predict.Open(ctx, t.env, dir)
	if err != nil {
		return err
	}
	defer m.Close()
	return use(m)
}

// chooseState returns the name of the checkpoint with the best metric_for_best_model, or "" if the job does not choose
// by a score. Ties go to the lower loss, and then to the earlier checkpoint.
func (t *training) chooseState(ctx context.Context) (name string, err error) {
	if !t.spec.ChoosesByScore() {
		return "", nil
	}

	states, err := t.evaluatedStates(ctx)
	if err != nil {
		return "", err
	}
	d, err := t.validation(ctx)
	if err != nil {
		return "", err
	}

	metric := t.plan.Metric()
	choice := &run.Choice{Metric: t.plan.Metric().Key}
	for i, state := range states {
		t.env.Progress("scoring the evaluated states", i, len(states))
		err := t.withState(ctx, state, nil, func(m *predict.Model) error {
			result, err := eval.EvaluateData(ctx, m, d, eval.Options{FitThreshold: true}.For(metric, t.Answers))
			if err != nil {
				return err
			}

			choice.States = append(choice.States, run.ScoredState{
				Step:       state.Step,
				Checkpoint: state.Name(),
				Values:     result.Scores().Values.Only(metric),
			})
			return nil
		})
		if err != nil {
			return "", fmt.Errorf("step %d: %w", state.Step, err)
		}
	}

	t.run.Choice = choice
	return choice.Best().Checkpoint, nil
}

// evaluatedStates returns the checkpoints among which the best is chosen. It is an error if one is gone, because the
// job would then have another result.
func (t *training) evaluatedStates(ctx context.Context) ([]checkpoint.Manifest, error) {
	steps := t.spec.TotalSteps(t.data.train)
	isCandidate := func(step uint64) bool {
		return step == t.run.Steps || (step > 0 && t.spec.CountsForBest(step, steps))
	}

	want := 0
	for step := range t.run.Steps {
		if isCandidate(step + 1) {
			want++
		}
	}

	states, err := t.storedStates(ctx, isCandidate)
	if len(states) < want {
		return nil, errors.Join(fmt.Errorf(
			"the store has %d of the %d evaluated states; resume with metric_for_best_model: loss, or train the job again",
			len(states), want), err)
	}
	return states, nil
}
