package launch

import (
	"context"
	"errors"
	"fmt"
	"time"

	"carillon/allreduce"
	"carillon/checkpoint"
	"carillon/export"
	"carillon/internal/hub"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/run"
)

// export fills in the run's record for a job that has ended without an error, and exports its model. A job that was
// stopped is not exported, so that an unfinished model is not mistaken for the final one.
func (mon *monitor) export(ctx context.Context) error {
	r := mon.run
	end := mon.status.End
	r.Steps = end.Step
	r.NotReproducible = mon.status.Mixed
	mon.recordCheckpoint(afterStop(ctx))
	mon.warnOfGaps(afterStop(ctx))
	if err := mon.addMetrics(); err != nil {
		return err
	}

	outOfTime := errors.Is(ctx.Err(), context.DeadlineExceeded) || mon.status.OutOfTime
	exportsAnyway := mon.ExportAtDeadline && outOfTime && end.Step > 0
	if mon.NoResult || (end.Stopped != "" && !exportsAnyway) {
		r.State = job.Stopped
		r.Seconds = time.Since(mon.startTime).Seconds()

		// Report a failure to write the metrics, such as a full disk, so that the user can fix it before resuming.
		if why := mon.status.MetricsError; why != "" {
			return errors.New(why)
		}
		return nil
	}

	if err := hub.Restore(afterStop(ctx), mon.spec.BaseModel); err != nil {
		return err
	}

	name := run.ExportDir(mon.spec)
	e, err := mon.trained().Export(afterStop(ctx), r.Path(name))
	if err != nil {
		return err
	}

	r.SetExport(name)
	r.AdapterSHA256 = e.SHA256
	r.Digest = e.Newest.Digest
	r.Seconds = time.Since(mon.startTime).Seconds()
	mon.recordValidation(e)
	return nil
}

// warnOfGaps says which checkpoints of save_steps the job has failed to save, and why.
func (t *training) warnOfGaps(ctx context.Context) {
	gaps, err := checkpoint.Gaps(ctx, t.store, t.run.Job)
	if err != nil {
		t.keepWarning("cannot read whether checkpoints are missing: " + err.Error())
	}

	for _, gap := range gaps {
		t.keepWarning(gap.String())
	}
}

// recordValidation records the validation loss of the exported checkpoint. If that checkpoint was chosen as the
// best one, it also records its step.
func (mon *monitor) recordValidation(e export.Result) {
	r := mon.run
	if eval := e.Newest.Eval; eval != nil {
		r.ValidationLoss = eval.Loss()
	}

	exportedBest := mon.spec.LoadBestModelAtEnd || e.Step != e.Newest.Step
	if v := e.Newest.BestSoFar; v != nil && exportedBest {
		if !mon.spec.LoadBestModelAtEnd {
			mon.keepWarning(describeLossIncrease(mon.spec.TaskType.LossName(), v.Best, *e.Newest.Eval))
		}
		r.BestStep = e.Step
		r.ValidationLoss = new(v.Best.Counters.MeanLoss())
		r.EarlyStopped = mon.spec.StopsEarly(v.Since)
	}

	// If a metric other than the loss chose the checkpoint, the losses above may belong to a different step. The
	// evaluation fills in the right loss later.
	if r.Choice != nil {
		r.BestStep = e.Step
		r.ValidationLoss = nil
	}
}

// describeLossIncrease says why the result is the best checkpoint, and not the last.
func describeLossIncrease(name tasks.LossName, best, last checkpoint.Eval) string {
	var verb string
	switch name {
	case tasks.AsLoss:
		verb = "rose"
	case tasks.AsReward:
		verb = "fell"
	}

	rise := fmt.Sprintf("%s from %.4f after step %d to %.4f after step %d",
		verb, name.Of(best.Counters.MeanLoss()), best.Step, name.Of(last.Counters.MeanLoss()), last.Step)
	if last.Counters[allreduce.BadLoss] > 0 {
		// The mean omits losses that are not finite, so it would be misleading.
		rise = fmt.Sprintf("is not finite after step %d", last.Step)
	}

	return fmt.Sprintf("the validation %s %s, so the result is the checkpoint of step %d; the validation set chose it, "+
		"so its scores are optimistic (a job with max_loss_increase: 0 exports the last)", name, rise, best.Step)
}

// afterStop returns a context for the work after a job's end. Cancelling ctx is how a job is stopped, so a past
// cancellation must not abort this work. If ctx is still active, it is returned unchanged.
func afterStop(ctx context.Context) context.Context {
	if ctx.Err() != nil {
		return context.WithoutCancel(ctx)
	}
	return ctx
}

// addMetrics sets the record's last loss, speed and traffic from metrics.jsonl, and warns if steps are missing there.
func (mon *monitor) addMetrics() error {
	r := mon.run

	// The error is returned only at the end, so that whatever could be read is still recorded.
	steps, readErr := r.Curve()

	var seconds, tokens, bytes float64
	for _, m := range steps {
		seconds += m.Seconds
		tokens += float64(m.Tokens)
		bytes += float64(m.BytesSent)
		r.Files.Metrics = run.MetricsFile
		if !m.Skipped {
			r.Loss = &m.Loss
		}
	}

	if seconds > 0 {
		r.TokensPerSecond = tokens / seconds
		r.BytesPerStep = bytes / float64(len(steps))
	}

	missing := int(r.Steps) - len(steps)
	if mon.status.MetricsError != "" {
		mon.keepWarning(mon.status.MetricsError)
	} else if readErr == nil && missing > 0 && !mon.NoResult {
		mon.keepWarning(fmt.Sprintf("%s lacks %d of %d steps: they ran elsewhere, or their records were lost with a machine",
			run.MetricsFile, missing, r.Steps))
	}
	return readErr
}

func (t *training) keepWarning(text string) { t.run.Warn(t.env, text) }
