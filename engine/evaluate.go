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

// Evaluation returns the share of the validation set that belongs to the given lanes. The batches are dealt out
// round-robin: with V lanes in the job, lane l gets the batches l, l+V, l+2V, and so on.
func (e *Engine) Evaluation(lanes []int) Evaluation {
	ev := Evaluation{engine: e}
	total := e.cfg.Data.EvalBatches(e.cfg.Sampler)

	// With in-batch negatives, one task takes V batches, so that there are as many negatives as in a training step.
	batchesPerTask := 1
	if e.model.BatchLoss != nil {
		batchesPerTask = e.cfg.Sampler.Lanes
	}

	for _, lane := range lanes {
		for first := lane * batchesPerTask; first < total; first += e.cfg.Sampler.Lanes * batchesPerTask {
			ev.tasks = append(ev.tasks, func(ctx context.Context, d *device) (allreduce.Counters, error) {
				return ev.validationLoss(ctx, d, first, min(batchesPerTask, total-first))
			})
		}
	}
	return ev
}

// Len returns the number of tasks, each of which is one or several batches. Run reports progress once per task.
func (ev Evaluation) Len() int { return len(ev.tasks) }

// Run evaluates the batches on all devices, and returns the sum of their counters, such as the loss and the number
// of tokens. It calls progress after each task, possibly from several goroutines at once.
func (ev Evaluation) Run(ctx context.Context, progress func()) (total allreduce.Counters, err error) {
	// The next training step may already have started its lanes. Free their device memory for the evaluation.
	ev.engine.ClosePasses()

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
