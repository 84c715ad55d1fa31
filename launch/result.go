package launch

import (
	"context"
	"errors"
	"fmt"
	"time"

	"carillon/allreduce"
	"carillon/checkpoint"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/run"
)

// export summarizes a job that has ended without an error. It exports the final checkpoint, unless the job was stopped: an
// unfinished adapter must not be mistaken for the result.
func (w *watcher) export(ctx context.Context) error {
	r := w.run
	end := w.status.End
	r.Steps = end.Step
	r.NotReproducible = w.status.Mixed
	w.recordCheckpoint(afterStop(ctx))
	if err := w.addMetrics(); err != nil {
		return err
	}
	exportsAnyway := w.ExportAtDeadline && (errors.Is(ctx.Err(), context.DeadlineExceeded) || w.status.OutOfTime) && end.Step > 0
	if w.NoResult || end.Stopped != "" && !exportsAnyway {
		r.State, r.Seconds = job.Stopped, time.Since(w.began).Seconds()
		if why := w.status.MetricsError; why != "" { // such as a full disk, which the resumed run would meet again
			return errors.New(why)
		}
		return nil
	}
	name := run.ExportDir(w.spec)
	best, err := w.chooseState(afterStop(ctx))
	if err != nil {
		return fmt.Errorf("choose the best state by %s: %w", w.plan.Metric().Key, err)
	}
	e, err := w.exportState(afterStop(ctx), best, r.Path(name))
	if err != nil {
		return fmt.Errorf("export: %w", err)
	}
	r.SetExport(name)
	r.AdapterSHA256 = e.SHA256
	r.Digest = e.Newest.Digest
	r.Seconds = time.Since(w.began).Seconds()
	if eval := e.Newest.Eval; eval != nil {
		r.ValidationLoss = new(eval.Counters.MeanLoss())
	}
	if v := e.Newest.BestSoFar; v != nil && (w.spec.LoadBestModelAtEnd || e.Step != e.Newest.Step) {
		if !w.spec.LoadBestModelAtEnd {
			w.keepWarning(describeLossIncrease(w.spec.TaskType.LossName(), v.Best, *e.Newest.Eval))
		}
		r.BestStep = e.Step
		r.ValidationLoss = new(v.Best.Counters.MeanLoss())
		r.EarlyStopped = w.spec.StopsEarly(v.Since)
	}
	if r.Choice != nil {
		r.BestStep, r.ValidationLoss = e.Step, nil // the evaluation sets it
	}
	return nil
}

// describeLossIncrease says why the result is the best checkpoint, and not the last.
func describeLossIncrease(name tasks.LossName, best, last checkpoint.Eval) string {
	verb := map[tasks.LossName]string{tasks.AsLoss: "rose", tasks.AsReward: "fell"}[name]
	rise := fmt.Sprintf("%s from %.4f after step %d to %.4f after step %d",
		verb, name.Of(best.Counters.MeanLoss()), best.Step, name.Of(last.Counters.MeanLoss()), last.Step)
	if last.Counters[allreduce.BadLoss] > 0 { // the mean leaves such losses out
		rise = fmt.Sprintf("is not finite after step %d", last.Step)
	}
	return fmt.Sprintf("the validation %s %s, so the result is the checkpoint of step %d; the validation set chose it, "+
		"so its scores are optimistic (a job with max_loss_increase: 0 exports the last)", name, rise, best.Step)
}

// afterStop returns ctx, or if its end has stopped the job a context that is not cancelled.
func afterStop(ctx context.Context) context.Context {
	if ctx.Err() != nil {
		return context.WithoutCancel(ctx)
	}
	return ctx
}

// addMetrics adds up metrics.jsonl.
func (w *watcher) addMetrics() error {
	r := w.run
	steps, err := r.Curve()
	var seconds, tokens, bytes float64
	for _, m := range steps {
		seconds += m.Seconds
		tokens += float64(m.Tokens)
		bytes += float64(m.BytesSent)
		r.Loss = &m.Loss
		r.Files.Metrics = run.MetricsFile
	}
	if seconds > 0 {
		r.TokensPerSecond = tokens / seconds
		r.BytesPerStep = bytes / float64(len(steps))
	}
	missing := int(r.Steps) - len(steps)
	if w.status.MetricsError != "" {
		w.keepWarning(w.status.MetricsError)
	} else if err == nil && missing > 0 && !w.NoResult {
		w.keepWarning(fmt.Sprintf("%s lacks %d of %d steps: they ran elsewhere, or their records were lost with a machine",
			run.MetricsFile, missing, r.Steps))
	}
	return err
}

// keepWarning emits a warning, and records it.
func (t *training) keepWarning(text string) {
	t.run.Warnings = append(t.run.Warnings, text)
	t.env.Emit(run.Warning{Text: text})
}

func (t *training) newHealth() run.Health {
	return run.Health{
		Weighted:    t.spec.ClassWeights != nil,
		Classifies:  t.spec.TaskType.HasClasses(),
		ExportsBest: t.spec.LoadBestModelAtEnd || t.spec.MaxLossIncrease > 0,
	}
}
