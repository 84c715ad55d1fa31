package train

import (
	"context"

	"carillon/allreduce"
	"carillon/checkpoint"
)

// evaluateIfDue evaluates the state if that is due after this step. If that fails, the next roster repeats the evaluation.
func (t *Trainer) evaluateIfDue(ctx context.Context, mesh Mesh, lanes []int) error {
	step := t.replica.step()
	due := t.saving.isEvaluationStep(step) && step != t.replica.evaluated
	if !due {
		return nil
	}

	eval, err := t.evaluate(ctx, mesh, lanes)
	if err != nil {
		return err
	}

	t.replica.setEvaluation(eval)
	return nil
}

// evaluateInitial evaluates the state before the first step, for the record of that step. Every roster that begins at step 0 does
// so, and its members therefore need not agree on whether an earlier one has.
func (t *Trainer) evaluateInitial(ctx context.Context, mesh Mesh, lanes []int) error {
	if t.replica.step() > 0 || !t.saving.hasEvaluations() {
		return nil
	}

	eval, err := t.evaluate(ctx, mesh, lanes)
	if err != nil {
		return err
	}

	t.replica.setInitialEvaluation(eval)
	return nil
}

// evaluate computes the losses on the validation set and the watched files. Each member evaluates its share of them, and an
// all-reduce adds up their losses and token counts.
func (t *Trainer) evaluate(ctx context.Context, mesh Mesh, lanes []int) (checkpoint.Eval, error) {
	step := t.replica.step()
	t.health.noteWork(step)

	evaluation := t.engine.Evaluation(lanes)
	end := t.activity.Begin("evaluating", 0, int64(evaluation.Len()))
	local, err := evaluation.Run(ctx, func() { t.activity.Add(1) })
	end()
	if err != nil {
		return checkpoint.Eval{}, engineError(err)
	}

	totals, err := t.sumCounters(ctx, mesh, step, local)
	if err != nil {
		return checkpoint.Eval{}, err
	}

	firstWatched := len(totals) - t.cfg.Data.WatchedFiles()
	return checkpoint.NewEval(step, totals[:firstWatched], totals[firstWatched:]), nil
}

// sumCounters adds up the members' counters, in the last round of a step.
func (t *Trainer) sumCounters(ctx context.Context, mesh Mesh, step uint64, local []allreduce.Counters) ([]allreduce.Counters, error) {
	mesh.Begin(step, evaluationRound)

	ctx, cancel := t.liveness.untilStalled(ctx, memberTimeout)
	defer cancel()
	return allreduce.SumCounters(ctx, mesh, local...)
}
