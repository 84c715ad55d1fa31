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
	tasks  []evaluationTask
}

// evaluationTask is the validation batches [first, first+n) of a dataset.
type evaluationTask struct{ dataset, first, n int }

// Evaluation returns the share of the validation set that belongs to the given lanes. Each dataset's batches are dealt out
// round-robin: with V lanes in the job, lane l gets the batches l, l+V, l+2V, and so on.
func (e *Engine) Evaluation(lanes []int) Evaluation {
	ev := Evaluation{engine: e}

	// With in-batch negatives, one task takes V batches, so that there are as many negatives as in a training step.
	batchesPerTask := 1
	if e.model.BatchLoss != nil {
		batchesPerTask = e.cfg.Sampler.Lanes
	}

	for dataset := range e.cfg.Data.EvalDatasets() {
		total := e.cfg.Data.EvalBatches(e.cfg.Sampler, dataset)
		for _, lane := range lanes {
			for first := lane * batchesPerTask; first < total; first += e.cfg.Sampler.Lanes * batchesPerTask {
				ev.tasks = append(ev.tasks, evaluationTask{dataset: dataset, first: first, n: min(batchesPerTask, total-first)})
			}
		}
	}
	return ev
}

// Len returns the number of tasks, each of which is one or several batches. Run reports progress once per task.
func (ev Evaluation) Len() int { return len(ev.tasks) }

// Run evaluates the batches on all devices, and returns the sum of their counters for each dataset, such as the loss and the
// number of tokens. It calls progress after each task, possibly from several goroutines at once.
func (ev Evaluation) Run(ctx context.Context, progress func()) (totals []allreduce.Counters, err error) {
	// The next training step may already have started its lanes. Free their device memory for the evaluation.
	ev.engine.ClosePasses()

	results := make([]allreduce.Counters, len(ev.tasks))
	anywhere := make([]*device, len(ev.tasks))
	err = ev.engine.schedule(ctx, anywhere, func(i int, d *device) (err error) {
		results[i], err = ev.validationLoss(ctx, d, ev.tasks[i])
		progress()
		return err
	})

	totals = make([]allreduce.Counters, ev.engine.cfg.Data.EvalDatasets())
	for i, counters := range results {
		totals[ev.tasks[i].dataset].Add(counters)
	}
	return totals, err
}

// validationLoss evaluates the batches of a task.
func (ev Evaluation) validationLoss(ctx context.Context, d *device, task evaluationTask) (counters allreduce.Counters, err error) {
	e := ev.engine
	batches := make([]shard.Batch, task.n)
	outputs := make([][]float32, task.n)

	for i := range batches {
		e.cfg.Data.EvalBatch(&batches[i], e.cfg.Sampler, task.dataset, task.first+i)
		result, err := e.evaluate(ctx, d, &batches[i])
		if err != nil {
			return counters, fmt.Errorf("evaluation batch %d: %w", task.first+i, err)
		}

		counters.Add(result.Counters)
		outputs[i] = result.Outputs
	}

	if e.model.BatchLoss != nil {
		_, counters = e.model.BatchLoss.Compute(batches, outputs)
	}
	return counters, nil
}

func (e *Engine) evaluate(ctx context.Context, d *device, b *shard.Batch) (Result, error) {
	var result Result
	err := e.call(d, b, func(progress func()) (err error) {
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
