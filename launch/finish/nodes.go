package finish

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"carillon/eval"
	"carillon/metrics"
	"carillon/run"
	"carillon/run/report"
	"carillon/shard"
	"carillon/train"
)

// This file takes results from the evaluations that the nodes have run in training. That needs no model on this machine.

// exportedStep returns the step of the result.
func (e *evaluator) exportedStep() uint64 { return cmp.Or(e.Run.BestStep, e.Run.Steps) }

// nodeLosses returns the validation losses of a language model at step 0 and at the exported step. ok is false if they do not judge
// the model, or if the metrics of either step were lost.
func (e *evaluator) nodeLosses() (losses eval.NodeLosses, ok bool) {
	r := e.Run
	if !r.Task.IsLanguageModeling() || !e.Spec.IsJudgedByLoss() || r.InitialValidationLoss == nil || r.ValidationLoss == nil {
		return losses, false
	}

	losses = eval.NodeLosses{Task: r.Task, Before: *r.InitialValidationLoss, After: *r.ValidationLoss, Start: metrics.Untuned}
	if r.Examples != nil {
		losses.Examples = min(r.Examples.Validation, cmp.Or(e.Spec.EvalExamples, r.Examples.Validation))
	}

	switch {
	case e.Spec.InitFrom != "":
		losses.Start = metrics.InitFrom
	case e.Spec.ReinitWeights || !e.Spec.StartsUnchanged():
		losses.Start = metrics.Trivial
	}
	return losses, true
}

// takeNodeScores makes the nodes' losses the run's scores.
func (e *evaluator) takeNodeScores(ctx context.Context, losses eval.NodeLosses) {
	// A job that was resumed without its data files has only the warning of its start.
	if kept, err := e.Examples(ctx); err == nil {
		for k := range min(losses.Examples, len(kept.trained)) {
			if kept.trained[shard.EvalOrder(k, len(kept.trained))] {
				losses.Trained++
			}
		}
	}

	after, before := losses.Scores()

	e.Run.Scores = &after
	e.Run.BaseScores = nil
	if losses.Start == metrics.Untuned {
		e.Run.BaseScores = &before
	}
}

// takeNodeForgetting records the forgetting on each file that the nodes have measured at step 0 and at the exported step.
func (e *evaluator) takeNodeForgetting(ctx context.Context, evaluations map[uint64]train.Evaluation) {
	if !e.measuresForgetting() {
		return
	}

	for i, file := range e.Spec.Watched() {
		lossAt := func(step uint64) *float64 {
			if losses := evaluations[step].WatchLosses; i < len(losses) {
				return losses[i]
			}
			return nil
		}

		before := lossAt(0)
		if before == nil || lossAt(e.exportedStep()) == nil {
			continue
		}

		bits := e.Spec.BaseBits()
		f := run.Forgetting{File: file, Before: metrics.Values{metrics.Loss: *before}, BaseBits: bits, BeforeBits: bits}
		for _, step := range slices.Sorted(maps.Keys(evaluations)) {
			loss := lossAt(step)
			if loss == nil {
				continue
			}

			change := *loss - *before
			point := run.Drift{
				Step:       step,
				Values:     metrics.Values{metrics.Loss: *loss},
				LossChange: &metrics.Estimate{Value: change, Low: change, High: change},
			}

			f.Curve = append(f.Curve, point)
			if step == e.exportedStep() {
				f.Drift = point
			}
		}

		// A job that was resumed without its data files has only the losses.
		if kept, err := e.Examples(ctx); err == nil {
			sample := kept.watched[i]
			f.Records = sample.Records
			f.Examples = sample.Examples
			f.Tokens = sample.Tokens
			f.Cut = sample.Cut
			f.LeftOut = sample.LeftOut
		}

		e.recordForgetting(ctx, f, i)
	}
}

// recordForgetting adds the forgetting on the i-th watched file to the run, and warns if the loss has risen by more than watch_limit.
func (e *evaluator) recordForgetting(ctx context.Context, f run.Forgetting, i int) {
	e.Run.Forgetting = append(e.Run.Forgetting, f)

	e.warnOfTrained(ctx, f.File, i)
	if warning := report.ForgettingWarning(e.Spec.Objective, e.Spec.Tuning, e.Spec.WatchLimit, f); warning != "" {
		e.keepWarning(warning)
	}
}
