package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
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
	stage   stage
	deleted chan struct{} // closed when the job is being deleted
	stop    context.CancelCauseFunc
	done    chan struct{} // closed when its process has ended, and that is recorded
}

// Work trains the queued jobs, the oldest first, until ctx ends. A job on this machine is then saved, and one in a
// cluster continues.
func (q *Queue) Work(ctx context.Context) {
	var attempts sync.WaitGroup
	defer attempts.Wait()
	for ctx.Err() == nil {
		jobCtx, stop := context.WithCancelCause(ctx)
		j, ok := q.take(stop)
		if !ok {
			stop(nil)
			sleep(ctx, q.wake)
			continue
		}
		attempts.Go(func() {
			defer stop(nil)
			err := q.train(jobCtx, j)
			stopInCluster := sync.OnceFunc(func() { q.stopOrWarn(ctx, j.ID) })
			next, _ := afterAttempt(j, nil, err, jobCtx.Err() != nil)
			if next.State == job.Failed || errors.Is(context.Cause(jobCtx), errAsked) {
				stopInCluster()
			}
			q.record(ctx, jobCtx, j, err)
			if errors.Is(context.Cause(jobCtx), errAsked) { // maybe only just now
				stopInCluster()
			}
		})
	}
}

// sleep returns when a job or the disk may have changed.
func sleep(ctx context.Context, wake <-chan struct{}) {
	select {
	case <-wake:
	case <-time.After(diskInterval):
	case <-ctx.Done():
	}
}

// take begins an attempt at the next job whose stage has room, and counts its start. The job waits if the disk is full.
func (q *Queue) take(stop context.CancelCauseFunc) (_ Job, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	i := slices.IndexFunc(q.jobs, func(j *Job) bool {
		return !j.State.HasEnded() && j.attempt == nil && !j.deleting && time.Now().After(j.notBefore) && q.hasRoom(q.stageOf(j))
	})
	if i < 0 {
		return Job{}, false
	}
	j, next := q.jobs[i], *q.jobs[i]
	next.attempt = &attempt{stage: q.stageOf(j), stop: stop, deleted: make(chan struct{}), done: make(chan struct{})}
	next.Live = Live{}
	if next.attempt.stage != following {
		next.Starts++
	}
	if next.attempt.stage == local || next.attempt.stage == submitting {
		next.State = job.Preparing
	}
	err := diskspace.Check(q.Dir, diskReserve)
	if err == nil {
		err = q.save(j, next, "")
	}
	if err != nil {
		q.waitForDisk(j, err)
		return Job{}, false
	}
	return *j, true
}

// waitForDisk shows why a job waits, and tells the operator once. q.mu is held.
func (q *Queue) waitForDisk(j *Job, err error) {
	if j.Live.Activity != waitingForDisk {
		q.Env.Emit(run.Warning{Text: fmt.Sprintf("job %s is %s: %v", j.ID, waitingForDisk, err)})
	}
	j.Live = Live{Activity: waitingForDisk}
}

// train runs the stage of a job's attempt.
func (q *Queue) train(ctx context.Context, j Job) (err error) {
	stage := q.stageOf(&j)
	memory := q.JobMemory
	if stage == following {
		return q.follow(ctx, j.ID)
	}
	if j.Starts > maxStarts {
		q.stopOrWarn(ctx, j.ID)
		return fmt.Errorf("it was started %d times, and saved no progress: %s",
			maxStarts, cmp.Or(j.Crash, "the server has ended each time"))
	}
	request := carillon.WorkerJob{Name: job.ID(j.ID), Owner: j.Key, Resume: j.Chosen != nil}
	if request.Recipe, err = parseRecipe(j.ID, j.Recipe); err != nil {
		return err
	}
	if j.Chosen == nil {
		request.Multiplier = float64(j.Asked().Multiplier)
	}
	if stage != local {
		request.Cluster = new(q.Cluster.Target())
		request.Attach = stage == scoring
	}
	if stage == submitting {
		memory /= 2 // it runs beside another job's process
		q.setLive(j.ID, func(l *Live) { l.Activity = "waiting for the cluster" })
		if err := q.stopInCluster(ctx, j.ID, "the server submits it again"); err != nil {
			return err
		}
	}
	w, err := q.newWorker(j.ID, j.Request, memory)
	if err != nil {
		return err
	}
	defer os.RemoveAll(w.TempDir) // else the next start of the server does it
	w.Env.OnEvent = (&listener{q: q, id: j.ID}).onEvent
	q.setLive(j.ID, func(l *Live) { l.Activity = "checking the data" })
	return w.Train(ctx, request, func(p carillon.Planned) { q.begin(j.ID, p) })
}

// begin records a job's plan. If it cannot, it stops the job, which could not be resumed without that.
func (q *Queue) begin(id string, p carillon.Planned) {
	q.mu.Lock()
	defer q.mu.Unlock()
	j, _ := q.find(id) // the worker's job exists
	next := *j
	message := ""
	multiplier := cmp.Or(j.Asked().Multiplier, 1)
	if multiplier != 1 && j.Chosen == nil {
		next.Recipe, _ = json.Marshal(p.Recipe) // it was JSON before
	}
	next.Chosen = &Hyperparameters{
		Epochs:     Auto(p.Epochs),
		BatchSize:  Auto(p.BatchSize),
		Multiplier: multiplier,
		Beta:       j.Asked().Beta,
	}
	next.Fitted = p.Fitted
	if j.State == job.Preparing && j.attempt.stage == local {
		next.State = job.Running
		message = "the job is running"
	}
	if err := q.save(j, next, message); err != nil {
		j.attempt.stop(carillon.ErrDiscard)
	}
}

// record records how an attempt has ended. It waits while the disk is full, unless the job is being deleted.
func (q *Queue) record(ctx, jobCtx context.Context, taken Job, failure error) {
	id := taken.ID
	attempt := taken.attempt
	if errors.Is(failure, carillon.ErrDiskLimit) {
		_ = os.RemoveAll(q.RunDir(id)) // deleting the job tries again
	}
	var result Result
	var r *carillon.Run
	if failure == nil && attempt.stage.hasResult() {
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
			close(attempt.done)
			j.attempt = nil
			q.wakeWorker()
			q.mu.Unlock()
			return
		}
		q.waitForDisk(j, err)
		q.mu.Unlock()
		sleep(ctx, attempt.deleted)
	}
}

// afterAttempt returns what a job becomes when its process has ended, and a message for its events. r is its run if it has a
// result. If the server has interrupted the job, its state says what follows.
func afterAttempt(j Job, r *carillon.Run, failure error, interrupted bool) (next Job, message string) {
	j.Live = Live{}
	switch {
	case interrupted:
		j.Starts = 0
		if !j.State.HasEnded() {
			j.State = job.Queued
		}
		return j, ""
	case errors.Is(failure, carillon.ErrCrashed):
		j.State, j.Crash = job.Queued, failure.Error()
		return j, "the job starts again: " + j.Crash
	case errors.Is(failure, carillon.ErrStoreFull), errors.Is(failure, syscall.ENOSPC):
		j.State = job.Queued
		j.Starts = 0
		j.notBefore = time.Now().Add(fullDiskWait)
		j.Live.Activity = waitingForDisk
		return j, "the job waits for free disk space: " + failure.Error()
	case errors.Is(failure, carillon.ErrStopped): // with carillon jobs cancel, or because all machines have left
		j.State = job.Stopped
		j.Starts = 0
		return j, "the job was stopped, and can be resumed"
	case failure != nil:
		_, j.BadInput = errors.AsType[*carillon.InputError](failure)
		j.State, j.Finished = job.Failed, time.Now()
		j.Error = shorten(failure.Error())
		return j, "the job has failed: " + j.Error
	case r == nil && j.Stage == submitting:
		j.Stage = following
		j.State = job.Queued
		j.Starts = 0
		return j, ""
	case r == nil:
		j.Stage = scoring
		j.State = job.Running
		return j, ""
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
