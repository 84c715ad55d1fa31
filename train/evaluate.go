package train

import (
	"context"

	"carillon/allreduce"
)

// evaluate computes the validation loss if it is due after this step. Each member evaluates its share of the
// validation set, and an all-reduce adds up their losses and token counts. If that fails, the next roster repeats
// the evaluation.
func (t *Trainer) evaluate(ctx context.Context, mesh Mesh, lanes []int) error {
	step := t.replica.step()
	due := t.saving.isEvaluationStep(step) && step != t.replica.evaluated
	if !due {
		return nil
	}

	t.health.noteWork(step)
	evaluation := t.engine.Evaluation(lanes)
	end := t.activity.Begin("evaluating", 0, int64(evaluation.Len()))
	local, err := evaluation.Run(ctx, func() { t.activity.Add(1) })
	end()
	if err != nil {
		return engineError(err)
	}

	mesh.Begin(step, evaluationRound)
	sumCtx, cancel := t.liveness.untilStalled(ctx, memberTimeout)
	defer cancel()
	totals, err := allreduce.SumCounters(sumCtx, mesh, local...)
	if err != nil {
		return err
	}

	t.replica.setEvaluation(totals)
	return nil
}
