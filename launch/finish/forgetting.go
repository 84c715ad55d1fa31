package finish

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"carillon/checkpoint"
	"carillon/eval"
	"carillon/job"
	"carillon/metrics"
	"carillon/model"
	"carillon/model/sentence"
	"carillon/predict"
	"carillon/run"
)

// watchAlone loads the trained model only to measure its forgetting. It is for runs without a validation set.
func (e *evaluator) watchAlone(ctx context.Context) {
	addsToNodes := e.measuresForgetting() && e.tooSlow == nil && (e.Answers > 0 || e.Spec.BaseBits() > 0)
	if !e.lacksForgetting() && !addsToNodes {
		return
	}

	if err := e.withResult(ctx, e.watchForgetting); err != nil {
		e.warnUnwatched(err)
	}
}

func (e *evaluator) measuresForgetting() bool {
	return len(e.Files.watched) > 0 && e.Run.State != job.Paused
}

// lacksForgetting reports whether this machine must measure forgetting: the nodes have not, or their metrics were lost.
func (e *evaluator) lacksForgetting() bool { return e.measuresForgetting() && e.Run.Forgetting == nil }

func (e *evaluator) warnUnwatched(err error) {
	reason := err.Error()
	if errors.Is(err, context.Canceled) {
		reason = "the evaluation was interrupted"
	}
	e.keepWarning("forgetting is not measured: " + reason)
}

// watchForgetting completes the run's forgetting with what only this machine can measure on the trained model m.
func (e *evaluator) watchForgetting(ctx context.Context, m *predict.Model) (err error) {
	if !e.measuresForgetting() {
		return nil
	}

	e.Env.Progress("measuring forgetting", 0, 0)
	if e.lacksForgetting() {
		err = e.watchFiles(ctx, m)
	} else if e.Answers > 0 {
		err = e.addWatchedAnswers(ctx, m)
	}
	if err != nil {
		return err
	}

	if err := e.addUnquantized(ctx, m); err != nil {
		e.keepWarning("the loss from quantizing is not measured: " + err.Error())
	}
	return nil
}

// watchFiles compares m with the model before training, on each watched file, and records the results in the run.
func (e *evaluator) watchFiles(ctx context.Context, m *predict.Model) error {
	start, err := e.openStart(ctx, m)
	if err != nil {
		return err
	}

	var watches []*eval.Watch
	for i, file := range e.Spec.Watched() {
		w, f, err := e.watchFile(ctx, m, start, file)
		if err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}

		watches = append(watches, w)
		e.recordForgetting(ctx, f, i)
	}

	if err := e.addCurves(ctx, m, watches); err != nil {
		e.keepWarning("forgetting has no curve: " + err.Error())
	}
	return nil
}

// addWatchedAnswers replaces the nodes' losses on the user's files by scores that include those of generated answers.
func (e *evaluator) addWatchedAnswers(ctx context.Context, m *predict.Model) (err error) {
	var start *predict.Model

	for i, measured := range e.Run.Forgetting {
		if measured.File == job.WatchGeneral {
			continue
		}
		if start == nil {
			if start, err = e.openStart(ctx, m); err != nil {
				return err
			}
		}

		_, f, err := e.watchFile(ctx, m, start, measured.File)
		if err != nil {
			return fmt.Errorf("%s: %w", measured.File, err)
		}

		f.Curve = measured.Curve
		e.Run.Forgetting[i] = f
	}
	return nil
}

// watchedData returns the records of a watched file.
func (e *evaluator) watchedData(file string) *eval.Data {
	return e.Files.watched[slices.Index(e.Spec.Watched(), file)]
}

// openStart opens the model that training started from. It returns a nil model and no error if that model has no
// head for the task. There is then nothing to compare with, and only the trained model is scored.
func (e *evaluator) openStart(ctx context.Context, m *predict.Model) (start *predict.Model, err error) {
	// An adapter shares the base model's weights, but a full model needs memory for a second copy.
	if m.IsFull {
		if err := e.checkCopiesFit(ctx, 2); err != nil {
			return nil, fmt.Errorf("with its base %w", err)
		}
	}

	switch {
	case e.Spec.InitFrom != "":
		start, err = m.OpenBeside(ctx, e.Spec.InitFrom)
	case predict.StartsTrained(m.Task, e.Spec.BaseModel):
		start, err = m.Base(ctx)
	case model.IsTuned(e.Spec.BaseModel), sentence.HasClassifier(e.Spec.BaseModel):
		start, err = m.OpenBeside(ctx, e.Spec.BaseModel)
	}
	if err != nil {
		return nil, err
	}

	if start != nil && m.Task.HasHead() && start.Task != m.Task {
		return nil, nil
	}
	return start, nil
}

// watchFile measures the forgetting of m on a watched file. The returned Watch can measure other checkpoints on the same records.
func (e *evaluator) watchFile(ctx context.Context, m, start *predict.Model, file string) (w *eval.Watch, f run.Forgetting, err error) {
	o := eval.Options{Answers: e.Answers}
	if file == job.WatchGeneral {
		// "watch: general" selects built-in prompts that have many right answers. Comparing generated text with just
		// one of them would say little, so generate none.
		o.Answers = 0
	}

	if w, err = eval.NewWatch(ctx, m, start, e.watchedData(file), e.Spec.WatchTokens); err != nil {
		return nil, f, err
	}
	if f, err = w.Forgetting(ctx, m, o); err != nil {
		return nil, f, err
	}

	f.File = file
	f.Step = e.exportedStep()
	return w, f, nil
}

// addUnquantized also compares a language model with the unquantized base model, if training used a quantized one.
// The change in loss then includes the damage from quantization.
func (e *evaluator) addUnquantized(ctx context.Context, m *predict.Model) error {
	if m.BaseBits == 0 || m.Task.HasHead() || e.Spec.InitFrom != "" || e.NoBaselines {
		return nil
	}

	loaded := []string{e.Spec.BaseModel}
	if m.IsFull {
		loaded = append(loaded, e.Run.Export)
	}

	need := e.Base.Weights
	for _, dir := range loaded {
		weights, err := model.FootprintIn(dir)
		if err != nil {
			return err
		}
		need = need.Plus(weights)
	}
	if err := predict.CheckFits(ctx, e.Env, need); err != nil {
		return fmt.Errorf("with its unquantized base %w", err)
	}

	original, err := predict.UnquantizedBase(ctx, m)
	if err != nil {
		return err
	}

	for i, measured := range e.Run.Forgetting {
		w, err := eval.NewWatch(ctx, m, original, e.watchedData(measured.File), e.Spec.WatchTokens)
		if err != nil {
			return err
		}
		f, err := w.Forgetting(ctx, m, eval.Options{})
		if err != nil {
			return err
		}
		e.Run.Forgetting[i].Unquantized = &run.Unquantized{Loss: f.Before[metrics.Loss], LossChange: *f.LossChange}
	}
	return nil
}

// warnOfTrained warns if the model was trained on records of the i-th watched file.
func (e *evaluator) warnOfTrained(ctx context.Context, file string, i int) {
	kept, err := e.Examples(ctx)
	if err != nil {
		return // The job was resumed without its data files, so the overlap is unknown.
	}

	if n := kept.trainedOn[i]; n > 0 {
		e.keepWarning(fmt.Sprintf(
			"watch: the model was trained on %s (%d of its %d records), so it forgets more than that file shows; watch another one",
			file, n, len(e.Files.watched[i].Examples)))
	}
}

// addCurves measures forgetting at the job's other stored checkpoints, to show how it grew during training.
func (e *evaluator) addCurves(ctx context.Context, m *predict.Model, watches []*eval.Watch) error {
	wantsCurve := !e.NoDiagnostics || e.Spec.WatchPoints != 0
	if e.Spec.IsFitted() || !wantsCurve {
		return nil
	}

	states, err := e.watchedCheckpoints(ctx)
	if err != nil {
		return err
	}
	if len(states) == 0 {
		return nil
	}
	if m.IsFull {
		if err := e.checkCopiesFit(ctx, 3); err != nil {
			return fmt.Errorf("with its base and an earlier state %w", err)
		}
	}

	curves := make([][]run.Drift, len(watches))
	for k, state := range states {
		e.Env.Progress("measuring forgetting", k, len(states))
		points, err := e.measureCheckpoint(ctx, m, state, watches)
		if err != nil {
			return fmt.Errorf("step %d: %w", state.Step, err)
		}

		for i, point := range points {
			curves[i] = append(curves[i], point)
		}
	}

	for i := range curves {
		e.setCurve(&e.Run.Forgetting[i], curves[i])
	}
	return nil
}

// measureCheckpoint returns a checkpoint's forgetting on each watched file.
func (e *evaluator) measureCheckpoint(
	ctx context.Context, trained *predict.Model, state checkpoint.Manifest, watches []*eval.Watch,
) ([]run.Drift, error) {
	m, release, err := e.openCheckpoint(ctx, state, trained)
	if err != nil {
		return nil, err
	}
	defer release()

	var points []run.Drift
	for _, w := range watches {
		point, err := w.Drift(ctx, m)
		if err != nil {
			return nil, err
		}
		point.Step = state.Step
		points = append(points, point)
	}
	return points, nil
}

// setCurve sets f.Curve to the measurements of the checkpoints and of the exported model, sorted by step.
func (e *evaluator) setCurve(f *run.Forgetting, checkpoints []run.Drift) {
	f.Curve = append(checkpoints, f.Drift)

	// The curve starts with zero forgetting at step 0. That point is left out for methods such as prompt tuning,
	// whose untrained adapter already changes the model's output.
	if f.KL != nil && e.Spec.StartsUnchanged() {
		f.Curve = append(f.Curve, run.Drift{Values: f.Before, LossChange: &metrics.Estimate{}, KL: &metrics.Estimate{}})
	}
	slices.SortFunc(f.Curve, func(a, b run.Drift) int { return cmp.Compare(a.Step, b.Step) })
}

// watchedCheckpoints returns the checkpoints at which forgetting is measured. It omits the exported checkpoint, which
// watchFile has already measured.
func (e *evaluator) watchedCheckpoints(ctx context.Context) ([]checkpoint.Manifest, error) {
	r := e.Run
	steps := e.TotalSteps

	// Checkpoints of a full model are large, so by default none is saved just for this curve. Use the last few regular
	// checkpoints instead.
	const maxStates = 3
	takesAny := e.Spec.ExportsFullModel() && e.Spec.WatchPoints == 0

	states, err := e.storedCheckpoints(ctx, func(step uint64) bool {
		if step == 0 || step == e.exportedStep() {
			return false
		}
		return takesAny || e.Spec.WatchesState(step, steps) || step == r.Steps
	})
	if err != nil {
		return nil, err
	}

	if takesAny {
		states = states[max(0, len(states)-maxStates):]
	}
	return states, nil
}
