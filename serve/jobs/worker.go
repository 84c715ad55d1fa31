package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"carillon"
	"carillon/internal/diskspace"
	"carillon/job"
	"carillon/run"
)

const (
	maxStarts    = 3 // of a job, without a new checkpoint
	diskInterval = 5 * time.Second
	fullDiskWait = time.Minute // before a job that has filled the disk starts again

	waitingForDisk = "waiting for free disk space"
)

// attempt is a start of a job.
type attempt struct {
	id   string
	stop context.CancelCauseFunc
	done chan struct{} // closed when its process has ended, and that is recorded
}

// Work trains the queued jobs, the oldest first, until ctx ends. A job on this machine is then saved, and one in a
// cluster continues.
func (q *Queue) Work(ctx context.Context) {
	for ctx.Err() == nil {
		jobCtx, stop := context.WithCancelCause(ctx)
		if j, ok := q.take(stop); ok {
			q.record(ctx, jobCtx, j.ID, q.train(jobCtx, j))
		} else {
			q.sleep(ctx)
		}
		stop(nil)
	}
}

// sleep returns when a job or the disk may have changed.
func (q *Queue) sleep(ctx context.Context) {
	select {
	case <-q.wake:
	case <-time.After(diskInterval):
	case <-ctx.Done():
	}
}

// take makes the next job the worker's, and counts its start. The job waits if the disk is full.
func (q *Queue) take(stop context.CancelCauseFunc) (_ Job, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	i := slices.IndexFunc(q.jobs, func(j *Job) bool { return j.State == job.Queued && !j.deleting && time.Now().After(j.notBefore) })
	if i < 0 {
		return Job{}, false
	}
	j, next := q.jobs[i], *q.jobs[i]
	next.State, next.Live = job.Preparing, Live{}
	next.Starts++
	err := diskspace.Check(q.Dir, diskReserve)
	if err == nil {
		err = q.save(j, next, "")
	}
	if err != nil {
		q.waitForDisk(j, err)
		return Job{}, false
	}
	q.current = &attempt{id: j.ID, stop: stop, done: make(chan struct{})}
	return *j, true
}

// waitForDisk shows why a job waits, and tells the operator once. q.mu is held.
func (q *Queue) waitForDisk(j *Job, err error) {
	if j.Live.Activity != waitingForDisk {
		q.Env.Emit(run.Warning{Text: fmt.Sprintf("job %s is %s: %v", j.ID, waitingForDisk, err)})
	}
	j.Live = Live{Activity: waitingForDisk}
}

// train trains a job in a child process.
func (q *Queue) train(ctx context.Context, j Job) (err error) {
	if j.Starts > maxStarts {
		q.stopOrWarn(ctx, j.ID)
		return fmt.Errorf("it was started %d times, and saved no progress: %s",
			maxStarts, cmp.Or(j.Crash, "the server has ended each time"))
	}
	request := carillon.WorkerJob{Name: job.ID(j.ID), Resume: j.Chosen != nil}
	if request.Recipe, err = parseRecipe(j.ID, j.Recipe); err != nil {
		return err
	}
	if j.Chosen == nil {
		request.Multiplier = float64(j.Asked().Multiplier)
	}
	if q.Cluster != nil {
		request.Cluster = new(q.Cluster.Target())
	}
	if err := q.stopInCluster(ctx, j.ID, "the server takes it over again"); err != nil {
		return err
	}
	w, err := q.newWorker(j.ID, j.Request, q.JobMemory)
	if err != nil {
		return err
	}
	defer os.RemoveAll(w.TempDir) // else the next start of the server does it
	w.Env.OnEvent = (&listener{q: q, id: j.ID}).onEvent
	q.setLive(j.ID, func(l *Live) { l.Activity = "checking the data" })
	err = w.Train(ctx, request, func(p carillon.Planned) { q.begin(j.ID, p) })
	_, exceedsLimit := errors.AsType[*carillon.InputError](err)
	if errors.Is(context.Cause(ctx), errAsked) || exceedsLimit {
		q.stopOrWarn(ctx, j.ID)
	}
	return err
}

// begin records a job's plan. If it cannot, it stops the job, which could not be resumed without that.
func (q *Queue) begin(id string, p carillon.Planned) {
	q.mu.Lock()
	defer q.mu.Unlock()
	j, _ := q.find(id) // the worker's job exists
	next, message := *j, ""
	multiplier := cmp.Or(j.Asked().Multiplier, 1)
	if multiplier != 1 && j.Chosen == nil {
		next.Recipe, _ = json.Marshal(p.Recipe) // it was JSON before
	}
	next.Chosen = &Hyperparameters{Auto(p.Epochs), Auto(p.BatchSize), multiplier}
	if j.State == job.Preparing {
		next.State, message = job.Running, "the job is running"
	}
	if err := q.save(j, next, message); err != nil {
		q.current.stop(carillon.ErrDiscard)
	}
}

// record records how the worker's job has ended. It waits while the disk is full, unless the job is being deleted.
func (q *Queue) record(ctx, jobCtx context.Context, id string, failure error) {
	if errors.Is(failure, carillon.ErrDiskLimit) {
		_ = os.RemoveAll(q.RunDir(id)) // deleting the job tries again
	}
	var result Result
	var r *carillon.Run
	if failure == nil {
		result, r, failure = q.readResult(id)
	}
	if headline := result.Headline; headline != nil {
		(&listener{q: q, id: id}).add(Event{Level: "info", Message: headline.String()})
	}
	for {
		q.mu.Lock()
		j, _ := q.find(id)
		next, message := afterAttempt(*j, r, failure, jobCtx.Err() != nil)
		if next.State == job.Finished {
			next.Result = result
		}
		next.Error = q.WithoutPaths(next.Error)
		err := q.save(j, next, message)
		if err == nil && !j.deleting {
			q.offer(*j)
		}
		if err == nil || j.deleting || ctx.Err() != nil {
			close(q.current.done)
			q.current = nil
			q.mu.Unlock()
			return
		}
		q.waitForDisk(j, err)
		q.mu.Unlock()
		q.sleep(ctx)
	}
}

// afterAttempt returns what a job becomes when its process has ended, and a message for its events. r is its run unless it has
// failed. If the server has interrupted the job, its state says what follows.
func afterAttempt(j Job, r *carillon.Run, failure error, interrupted bool) (next Job, message string) {
	j.Live = Live{}
	switch {
	case interrupted:
		j.Starts = 0
		if j.State == job.Preparing || j.State == job.Running {
			j.State = job.Queued
		}
		return j, ""
	case errors.Is(failure, carillon.ErrCrashed):
		j.State, j.Crash = job.Queued, failure.Error()
		return j, "the job starts again: " + j.Crash
	case errors.Is(failure, carillon.ErrStoreFull), errors.Is(failure, syscall.ENOSPC):
		j.State, j.Starts = job.Queued, 0
		j.notBefore, j.Live.Activity = time.Now().Add(fullDiskWait), waitingForDisk
		return j, "the job waits for free disk space: " + failure.Error()
	case errors.Is(failure, carillon.ErrStopped): // with carillon cancel, or because all machines have left
		j.State, j.Starts = job.Stopped, 0
		return j, "the job was stopped, and can be resumed"
	case failure != nil:
		_, j.BadInput = errors.AsType[*carillon.InputError](failure)
		j.State, j.Finished = job.Failed, time.Now()
		j.Error = shorten(failure.Error())
		return j, "the job has failed: " + j.Error
	}
	curve, _ := r.Curve() // without it the tokens are not counted
	for _, m := range curve {
		j.Tokens += m.Tokens
	}
	j.State, j.Finished = job.Finished, time.Now()
	j.AdapterSHA256 = r.AdapterSHA256
	return j, "the job has finished: its model is " + j.ModelID()
}

// readResult reads the run of a job whose process has succeeded.
func (q *Queue) readResult(id string) (Result, *carillon.Run, error) {
	r, err := carillon.OpenRun(q.RunDir(id))
	if err != nil {
		return Result{}, nil, err
	}
	events, _ := q.Events(id) // without them it has only the run's warnings
	return q.ResultOf(r, events), r, nil
}
