package train

import (
	"context"
	"fmt"

	"carillon/allreduce"
	"carillon/checkpoint"
)

// evaluate computes the held-out loss if it is due after this step. Lane l computes the
// batches l, l+V, l+2V, ... (V lanes), and only the counters are summed. If the sum fails,
// the next roster repeats it.
func (t *Trainer) evaluate(ctx context.Context, mesh Mesh, lanes []int) error {
	if !t.evaluationDue() {
		return nil
	}
	var counters allreduce.Counters
	batches := t.cfg.Data.EvalBatches(t.cfg.Plan)
	for _, lane := range lanes {
		for i := lane; i < batches; i += t.cfg.Spec.Lanes {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if err := t.evaluateBatch(i, &counters); err != nil {
				return fatal(fmt.Errorf("evaluation batch %d: %w", i, err))
			}
			t.work.Add(1)
		}
	}
	mesh.Begin(t.state.Step, evaluationRound)
	sumCtx, cancel := t.untilStalled(ctx, laneTimeout)
	defer cancel()
	counters, err := allreduce.SumCounters(sumCtx, mesh, counters)
	if err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.orders.evaluated = t.state.Step
	t.orders.lastEval = checkpoint.Eval{Step: t.state.Step, Counters: counters}
	return nil
}

// evaluateBatch adds the loss of an evaluation batch to the counters.
func (t *Trainer) evaluateBatch(i int, counters *allreduce.Counters) error {
	b := &t.lanes.batch
	t.cfg.Data.EvalBatch(b, t.cfg.Plan, i)
	if b.Real == 0 {
		return nil
	}
	loss, err := t.cfg.Model.Loss(b)
	if err != nil {
		return err
	}
	l := laneGradient{loss: loss, tokens: b.Predicted(), examples: int64(b.Real)}
	l.addTo(counters)
	return nil
}

// evaluationDue reports whether the recipe wants an evaluation after this step, and a member lacks
// its result.
func (t *Trainer) evaluationDue() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.isEvaluationStep() && t.state.Step != t.orders.evaluated
}

// isEvaluationStep reports whether the recipe wants an evaluation of the state. t.mu is held.
func (t *Trainer) isEvaluationStep() bool {
	step, every := t.state.Step, uint64(t.cfg.Spec.EvalSteps)
	return step > 0 && t.cfg.Data.HeldOutLen() > 0 && (step == t.orders.final || every > 0 && step%every == 0)
}

// evaluation returns the evaluation of the state, or nil if this node has none. t.mu is held.
func (t *Trainer) evaluation() *checkpoint.Eval {
	if e := t.orders.lastEval; e.Step == t.state.Step && e.Step > 0 {
		return &e
	}
	return nil
}
