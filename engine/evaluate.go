package engine

import (
	"context"
	"fmt"

	"carillon/allreduce"
	"carillon/shard"
)

// Evaluation is this node's share of the batches of an evaluation.
type Evaluation struct {
	engine *Engine
	tasks  []func(context.Context, *device) (allreduce.Counters, error)
}

// Evaluation returns the share of the validation set that belongs to the given lanes. With V lanes in the job,
// lane l has the batches l, l+V, l+2V, and so on.
func (e *Engine) Evaluation(lanes []int) Evaluation {
	ev := Evaluation{engine: e}
	total := e.cfg.Data.EvalBatches(e.cfg.Sampler)

	// A BatchLoss evaluates V batches together, so that it has as many negatives as in a training step.
	together := 1
	if e.model.BatchLoss != nil {
		together = e.cfg.Sampler.Lanes
	}

	for _, lane := range lanes {
		for first := lane * together; first < total; first += e.cfg.Sampler.Lanes * together {
			ev.tasks = append(ev.tasks, func(ctx context.Context, d *device) (allreduce.Counters, error) {
				return ev.validationLoss(ctx, d, first, min(together, total-first))
			})
		}
	}
	return ev
}

// Len returns how often Run calls its progress function.
func (ev Evaluation) Len() int { return len(ev.tasks) }

// Run returns the sum of the batches' counters. It calls progress concurrently.
func (ev Evaluation) Run(ctx context.Context, progress func()) (total allreduce.Counters, err error) {
	ev.engine.ClosePasses() // Lanes that were computed ahead would take the evaluation's memory.

	results := make([]allreduce.Counters, len(ev.tasks))
	anywhere := make([]*device, len(ev.tasks))
	err = ev.engine.schedule(ctx, anywhere, func(i int, d *device) (err error) {
		results[i], err = ev.tasks[i](ctx, d)
		progress()
		return err
	})

	for _, counters := range results {
		total.Add(counters)
	}
	return total, err
}

// validationLoss evaluates the validation batches [first, first+n).
func (ev Evaluation) validationLoss(ctx context.Context, d *device, first, n int) (counters allreduce.Counters, err error) {
	e := ev.engine
	batches := make([]shard.Batch, n)
	outputs := make([][]float32, n)

	for i := range batches {
		e.cfg.Data.EvalBatch(&batches[i], e.cfg.Sampler, first+i)
		result, err := ev.batch(ctx, d, &batches[i])
		if err != nil {
			return counters, fmt.Errorf("evaluation batch %d: %w", first+i, err)
		}

		counters.Add(result.Counters)
		outputs[i] = result.Outputs
	}

	if e.model.BatchLoss != nil {
		_, counters = e.model.BatchLoss.Compute(batches, outputs)
	}
	return counters, nil
}

func (ev Evaluation) batch(ctx context.Context, d *device, b *shard.Batch) (Result, error) {
	var result Result
	err := ev.engine.call(d, b, func(progress func()) (err error) {
		result, err = d.Evaluate(b, func() error {
			progress()
			return interruption(ctx)
		})
		return err
	})
	if err != nil {
		return Result{}, err
	}
	return result, nil
}
