package launch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"carillon/checkpoint"
	"carillon/eval"
	"carillon/job"
	"carillon/metrics"
	"carillon/model"
	"carillon/run"
	"carillon/run/report"
)

// readWatched reads the files on which forgetting will be measured, so that a wrong one shows before the training.
func (t *training) readWatched(ctx context.Context) error {
	for _, file := range t.spec.Watched() {
		d, err := eval.ReadWatched(ctx, t.env, t.spec, file)
		if err != nil { // it was read as the only dataset of a recipe
			return cmp.Or(ctx.Err(), job.BadInput(errors.New("watch: "+strings.TrimPrefix(err.Error(), "datasets[0] "))))
		}
		t.watched = append(t.watched, d)
	}
	return nil
}

// watchAlone measures the forgetting of a result that is not opened for anything else.
func (t *training) watchAlone(ctx context.Context) {
	if !t.watches() {
		return
	}
	var m *eval.Model
	err := t.checkRoom(1)
	if err == nil {
		m, err = eval.Open(ctx, t.env, t.run.Export)
	}
	if err == nil {
		defer m.Close()
		err = t.watchForgetting(ctx, m)
	}
	t.warnUnwatched(err)
}

func (t *training) watches() bool { return len(t.watched) > 0 && t.run.State != run.Paused }

func (t *training) warnUnwatched(err error) {
	if err != nil {
		t.keepWarning("forgetting is not measured: " + err.Error())
	}
}

// watchForgetting measures what the result m has forgotten, and warns if that is much.
func (t *training) watchForgetting(ctx context.Context, m *eval.Model) error {
	if !t.watches() {
		return nil
	}
	t.env.Progress("measuring forgetting", 0, 0)
	start, err := t.openStart(ctx, m)
	if err != nil {
		return err
	}
	watches := make([]*eval.Watch, len(t.watched))
	for i, file := range t.spec.Watched() {
		if watches[i], err = t.watchFile(ctx, m, start, i); err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
	}
	if err := t.addCurves(ctx, m, watches); err != nil {
		t.keepWarning("forgetting has no curve: " + err.Error())
	}
	return nil
}

// openStart opens the model that the training began with. It is nil if that had no head for the task.
func (t *training) openStart(ctx context.Context, m *eval.Model) (start *eval.Model, err error) {
	if m.Whole {
		if err := t.checkRoom(2); err != nil {
			return nil, fmt.Errorf("with its base %w", err)
		}
	}
	switch {
	case t.spec.InitFrom != "":
		start, err = m.OpenBeside(ctx, t.spec.InitFrom)
	case !m.Task.HasHead():
		start, err = m.Base(ctx)
	case model.IsTuned(t.spec.BaseModel):
		start, err = m.OpenBeside(ctx, t.spec.BaseModel)
	}
	if start == nil || err != nil || m.Task.HasHead() && start.Task != m.Task {
		return nil, err
	}
	return start, nil
}

// watchFile measures the result on the i-th watched file.
func (t *training) watchFile(ctx context.Context, m, start *eval.Model, i int) (*eval.Watch, error) {
	file, o := t.spec.Watched()[i], eval.Options{Answers: t.Answers}
	if file == job.WatchGeneral { // its answers are not the only right ones
		o.Answers = 0
	}
	w, err := m.Watch(ctx, start, t.watched[i], t.spec.TokensToWatch())
	if err != nil {
		return nil, err
	}
	f, err := w.Forgetting(ctx, m, o)
	if err != nil {
		return nil, err
	}
	f.File, f.Step = file, cmp.Or(t.run.BestStep, t.run.Steps)
	t.run.Forgetting = append(t.run.Forgetting, f)
	t.warnOfTrained(ctx, file, t.watched[i])
	if warning := report.ForgettingWarning(t.spec, f); warning != "" {
		t.keepWarning(warning)
	}
	return w, nil
}

// warnOfTrained warns if the model was trained on records of a watched file.
func (t *training) warnOfTrained(ctx context.Context, file string, d *eval.Data) {
	corpus, err := t.plan.Corpus(ctx, t.env)
	if err != nil { // the job was resumed without its data
		return
	}
	if n := corpus.CountTrained(d.Examples); n > 0 {
		t.keepWarning(fmt.Sprintf("watch: the model was trained on %s (%d of its %d records), so it forgets more than that file shows; watch another one", file, n, len(d.Examples)))
	}
}

// addCurves measures the other states that were kept. Whoever only compares results (OnResult) gets no curve.
func (t *training) addCurves(ctx context.Context, m *eval.Model, watches []*eval.Watch) error {
	if job.MethodNamed(t.spec.Method).Fitted || t.OnResult != nil && t.spec.WatchPoints == 0 {
		return nil
	}
	states, err := t.watchedStates(ctx)
	if err != nil || len(states) == 0 {
		return err
	}
	if err := t.checkRoom(3); err != nil && m.Whole {
		return fmt.Errorf("with its base and an earlier state %w", err)
	}
	curves := make([][]run.Drift, len(watches))
	for k, state := range states {
		t.env.Progress("measuring forgetting", k, len(states))
		err := t.withState(ctx, state, m, func(m *eval.Model) error {
			for i, w := range watches {
				d, err := w.Drift(ctx, m)
				if d.Step = state.Step; err != nil {
					return err
				}
				curves[i] = append(curves[i], d)
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("step %d: %w", state.Step, err)
		}
	}
	for i := range curves {
		t.setCurve(&t.run.Forgetting[i], curves[i])
	}
	return nil
}

// setCurve makes a curve of some states, the result, and the start if the training begins with exactly that model.
func (t *training) setCurve(f *run.Forgetting, states []run.Drift) {
	f.Curve = append(states, f.Drift)
	if f.KL != nil && (t.spec.InitFrom != "" || !job.MethodNamed(t.spec.Method).ChangesOutput) {
		f.Curve = append(f.Curve, run.Drift{Values: f.Before, LossChange: &metrics.Estimate{}, KL: &metrics.Estimate{}})
	}
	slices.SortFunc(f.Curve, func(a, b run.Drift) int { return cmp.Compare(a.Step, b.Step) })
}

// watchedStates returns the checkpoints of the curve, without the result's.
func (t *training) watchedStates(ctx context.Context) ([]checkpoint.Manifest, error) {
	const anyway = 3 // of the checkpoints that a full model has anyway
	r, steps := t.run, t.spec.TotalSteps(t.data.train)
	takesAny := job.MethodNamed(t.spec.Method).FullModel && t.spec.WatchPoints == 0
	states, err := t.storedStates(ctx, func(step uint64) bool {
		return step > 0 && step != cmp.Or(r.BestStep, r.Steps) && (takesAny || t.spec.WatchesState(step, steps) || step == r.Steps)
	})
	if takesAny {
		states = states[max(0, len(states)-anyway):]
	}
	return states, err
}
