package launch

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"carillon/checkpoint"
	"carillon/eval"
	"carillon/internal/model/sentence"
	"carillon/job"
	"carillon/metrics"
	"carillon/model"
	"carillon/predict"
	"carillon/run"
	"carillon/run/report"
)

// readWatched reads the files on which forgetting will be measured.
func (e *evaluator) readWatched(ctx context.Context) error {
	for _, file := range e.spec.Watched() {
		d, err := eval.ReadWatched(ctx, e.env, e.spec, file)
		if err != nil && ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			return job.BadInput(fmt.Errorf("watch: %w", err))
		}
		e.watched = append(e.watched, d)
	}
	return nil
}

// watchAlone opens the result only to measure its forgetting. It is for runs without a validation set.
func (e *evaluator) watchAlone(ctx context.Context) {
	if e.watches() {
		e.warnUnwatched(e.withResult(ctx, e.watchForgetting))
	}
}

// watches reports whether the run's forgetting is to be measured.
func (e *evaluator) watches() bool {
	return len(e.watched) > 0 && e.run.State != job.Paused
}

func (e *evaluator) warnUnwatched(err error) {
	if err != nil {
		e.keepWarning("forgetting is not measured: " + err.Error())
	}
}

// watchForgetting measures what the result m has forgotten, and warns if it is substantial.
func (e *evaluator) watchForgetting(ctx context.Context, m *predict.Model) error {
	if !e.watches() {
		return nil
	}

	e.env.Progress("measuring forgetting", 0, 0)
	start, err := e.openStart(ctx, m)
	if err != nil {
		return err
	}

	watches := make([]*eval.Watch, len(e.watched))
	for i, file := range e.spec.Watched() {
		if watches[i], err = e.watchFile(ctx, m, start, i); err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
	}

	if err := e.addUnquantized(ctx, m); err != nil {
		e.keepWarning("the loss from quantizing is not measured: " + err.Error())
	}
	if err := e.addCurves(ctx, m, watches); err != nil {
		e.keepWarning("forgetting has no curve: " + err.Error())
	}
	return nil
}

// openStart opens the model that training started from. It returns nil if that model has no head for the task.
func (e *evaluator) openStart(ctx context.Context, m *predict.Model) (start *predict.Model, err error) {
	if m.IsFull {
		if err := e.checkRoom(2); err != nil {
			return nil, fmt.Errorf("with its base %w", err)
		}
	}

	switch {
	case e.spec.InitFrom != "":
		start, err = m.OpenBeside(ctx, e.spec.InitFrom)
	case predict.StartsTrained(m.Task, e.spec.BaseModel):
		start, err = m.Base(ctx)
	case model.IsTuned(e.spec.BaseModel), sentence.HasClassifier(e.spec.BaseModel):
		start, err = m.OpenBeside(ctx, e.spec.BaseModel)
	}
	if err != nil {
		return nil, err
	}

	if start != nil && m.Task.HasHead() && start.Task != m.Task {
		return nil, nil
	}
	return start, nil
}

// watchFile measures the result on the i-th watched file.
func (e *evaluator) watchFile(ctx context.Context, m, start *predict.Model, i int) (*eval.Watch, error) {
	file := e.spec.Watched()[i]
	o := eval.Options{Answers: e.Answers}
	if file == job.WatchGeneral {
		// The built-in sample's answers are not the only right ones, so generated answers are not scored.
		o.Answers = 0
	}

	w, err := eval.NewWatch(ctx, m, start, e.watched[i], e.spec.WatchTokens)
	if err != nil {
		return nil, err
	}
	f, err := w.Forgetting(ctx, m, o)
	if err != nil {
		return nil, err
	}

	f.File = file
	f.Step = cmp.Or(e.run.BestStep, e.run.Steps)
	e.run.Forgetting = append(e.run.Forgetting, f)

	e.warnOfTrained(ctx, file, i)
	if warning := report.ForgettingWarning(e.spec.Objective, e.spec.Tuning, e.spec.WatchLimit, f); warning != "" {
		e.keepWarning(warning)
	}
	return w, nil
}

// addUnquantized also compares a language model with the unquantized base model, if training used a quantized one.
// This is skipped for a caller that only compares results (OnResult).
func (e *evaluator) addUnquantized(ctx context.Context, m *predict.Model) error {
	if m.BaseBits == 0 || m.Task.HasHead() || e.spec.InitFrom != "" || e.OnResult != nil {
		return nil
	}

	need := e.plan.Base.TotalBytes + 4*int64(e.plan.Base.Total)
	if m.IsFull {
		need += 4 * int64(e.plan.Base.Total)
	}
	if err := checkFits(need); err != nil {
		return fmt.Errorf("with its unquantized base %w", err)
	}

	original, err := predict.UnquantizedBase(ctx, m)
	if err != nil {
		return err
	}

	for i, d := range e.watched {
		w, err := eval.NewWatch(ctx, m, original, d, e.spec.WatchTokens)
		if err != nil {
			return err
		}
		f, err := w.Forgetting(ctx, m, eval.Options{})
		if err != nil {
			return err
		}
		e.run.Forgetting[i].Unquantized = &run.Unquantized{Loss: f.Before[metrics.Loss], LossChange: *f.LossChange}
	}
	return nil
}

// warnOfTrained warns if the model was trained on records of the i-th watched file.
func (e *evaluator) warnOfTrained(ctx context.Context, file string, i int) {
	kept, err := e.examples(ctx)
	if err != nil {
		return // The job was resumed without its data.
	}

	if n := kept.trainedOn[i]; n > 0 {
		e.keepWarning(fmt.Sprintf(
			"watch: the model was trained on %s (%d of its %d records), so it forgets more than that file shows; watch another one",
			file, n, len(e.watched[i].Examples)))
	}
}

// addCurves measures forgetting at the job's other stored checkpoints. A caller that only compares results (OnResult)
// gets no curve, unless the recipe sets watch_points.
func (e *evaluator) addCurves(ctx context.Context, m *predict.Model, watches []*eval.Watch) error {
	wantsCurve := e.OnResult == nil || e.spec.WatchPoints != 0
	if e.spec.IsFitted() || !wantsCurve {
		return nil
	}

	states, err := e.watchedStates(ctx)
	if err != nil {
		return err
	}
	if len(states) == 0 {
		return nil
	}
	if err := e.checkRoom(3); err != nil && m.IsFull {
		return fmt.Errorf("with its base and an earlier state %w", err)
	}

	curves := make([][]run.Drift, len(watches))
	for k, state := range states {
		e.env.Progress("measuring forgetting", k, len(states))
		err := e.withState(ctx, state, m, func(m *predict.Model) error {
			for i, w := range watches {
				d, err := w.Drift(ctx, m)
				if err != nil {
					return err
				}
				d.Step = state.Step
				curves[i] = append(curves[i], d)
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("step %d: %w", state.Step, err)
		}
	}

	for i := range curves {
		e.setCurve(&e.run.Forgetting[i], curves[i])
	}
	return nil
}

// setCurve builds f.Curve from the checkpoints' points and the result's. It adds a point for step 0 if the model then
// computed exactly the same as the model that it is compared with.
func (e *evaluator) setCurve(f *run.Forgetting, states []run.Drift) {
	f.Curve = append(states, f.Drift)

	startsUnchanged := e.spec.InitFrom != "" || !job.MethodNamed(e.spec.Method).ChangesOutput
	if f.KL != nil && startsUnchanged {
		f.Curve = append(f.Curve, run.Drift{Values: f.Before, LossChange: &metrics.Estimate{}, KL: &metrics.Estimate{}})
	}
	slices.SortFunc(f.Curve, func(a, b run.Drift) int { return cmp.Compare(a.Step, b.Step) })
}

// watchedStates returns the checkpoints of the curve, without the result's.
func (e *evaluator) watchedStates(ctx context.Context) ([]checkpoint.Manifest, error) {
	r := e.run
	steps := e.spec.TotalSteps(e.data.train)

	// Without watch_points, a full model's curve uses the newest of the checkpoints that the job has stored anyway.
	const maxStates = 3
	takesAny := e.spec.ExportsFullModel() && e.spec.WatchPoints == 0

	states, err := e.storedStates(ctx, func(step uint64) bool {
		if step == 0 || step == cmp.Or(r.BestStep, r.Steps) {
			return false
		}
		return takesAny || e.spec.WatchesState(step, steps) || step == r.Steps
	})
	if takesAny {
		states = states[max(0, len(states)-maxStates):]
	}
	return states, err
}
