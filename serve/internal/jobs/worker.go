package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
	"time"

	"carillon"
	"carillon/internal/wait"
	"carillon/job"
	"carillon/launch/isolate"
	"carillon/run"
)

const (
	maxStarts    = 3               // how often a job may start without saving a new checkpoint
	diskInterval = 5 * time.Second // the interval at which a full disk is checked again
	fullDiskWait = time.Minute     // the delay before a job that has filled the disk starts again

	waitingForDisk = "waiting for free disk space"
)

// Worker takes jobs from a queue, and runs them in child processes or in the cluster. It has no state of its own, and
// changes the jobs only through the queue's methods.
type Worker struct {
	config  Config
	queue   *Queue
	results *Results
	scratch *scratchSpace
}

// stage is what the worker does next for a job. A job in a cluster passes through submitting, following and scoring.
// A job on this machine has the single stage local.
type stage string

const (
	submitting stage = ""          // A process tokenizes the data and uploads it to the cluster.
	following  stage = "following" // The job is in the cluster, and needs no process here.
	scoring    stage = "scoring"   // A process fetches the result from the cluster, and evaluates it.
	local      stage = "local"     // A process trains and evaluates on this machine.
)

// hasResult reports whether the stage produces the job's trained model if it succeeds.
func (s stage) hasResult() bool { return s == scoring || s == local }

// attempt is one execution of a job's stage.
type attempt struct {
	stage   stage
	deleted chan struct{} // closed when the job is being deleted
	stop    context.CancelCauseFunc
	done    chan struct{} // closed when the attempt has ended, and its outcome is recorded
}

// Run trains the queued jobs, the oldest first, until ctx ends. A job on this machine then saves a checkpoint and
// stops. A job in a cluster keeps running.
func (w *Worker) Run(ctx context.Context) {
	var attempts sync.WaitGroup
	defer attempts.Wait()

	for ctx.Err() == nil {
		jobCtx, stop := context.WithCancelCause(ctx)
		j, ok := w.queue.beginAttempt(stop)
		if !ok {
			stop(nil)
			wait.Sleep(ctx, diskInterval, w.queue.wake) // A full disk may have room again by then.
			continue
		}

		attempts.Go(func() {
			defer stop(nil)
			w.runAttempt(ctx, jobCtx, j)
		})
	}
}

// runAttempt runs the attempt at a job, and records its outcome. ctx ends with the server, and jobCtx also ends
// when the job is stopped.
func (w *Worker) runAttempt(ctx, jobCtx context.Context, j Job) {
	err := w.train(jobCtx, j)

	// The end of an attempt does not stop the job in the cluster. Stop it there if it has failed, or if a client has
	// paused or cancelled it.
	stopInCluster := sync.OnceFunc(func() { w.queue.stopOrWarn(ctx, j.ID) })
	next, _ := afterAttempt(j, nil, err, jobCtx.Err() != nil)
	if next.State == job.Failed || errors.Is(context.Cause(jobCtx), errAsked) {
		stopInCluster()
	}

	w.recordOutcome(ctx, jobCtx, j, err)

	// Check again, because a client may have paused or cancelled the job while the outcome was being recorded.
	if errors.Is(context.Cause(jobCtx), errAsked) {
		stopInCluster()
	}
}

// train runs the stage of a job's attempt.
func (w *Worker) train(ctx context.Context, j Job) (err error) {
	stage := j.attempt.stage
	if stage == following {
		return w.follow(ctx, j.ID)
	}

	if j.Starts > maxStarts {
		w.queue.stopOrWarn(ctx, j.ID)
		return fmt.Errorf("it was started %d times, and saved no progress: %s",
			maxStarts, cmp.Or(j.Crash, "the server has ended each time"))
	}

	request := isolate.Job{Name: job.ID(j.ID), Owner: j.Key, Resume: j.Chosen != nil}
	if request.Recipe, err = parseRecipe(j.ID, j.Recipe); err != nil {
		return err
	}
	if j.Chosen == nil {
		request.Multiplier = float64(j.Asked().Multiplier)
	}
	if stage != local {
		request.Cluster = new(w.config.Cluster.Target())
		request.Attach = stage == scoring
	}

	memory := w.config.JobMemory
	if stage == submitting {
		// A submitting process can run at the same time as a different job's process, so it gets half of the memory.
		memory /= 2

		w.queue.setLive(j.ID, func(l *Live) { l.Activity = "waiting for the cluster" })
		if err := w.queue.stopInCluster(ctx, j.ID, "the server submits it again"); err != nil {
			return err
		}
	}

	process, err := w.scratch.newProcess(j.ID, j.Request, memory)
	if err != nil {
		return err
	}
	defer os.RemoveAll(process.TempDir)

	process.Env.OnEvent = newListener(w.queue, j.ID).onEvent
	w.queue.setLive(j.ID, func(l *Live) { l.Activity = "checking the data" })
	return process.Train(ctx, request, func(p isolate.Planned) { w.queue.recordPlan(j.ID, p) })
}

// follow records a job's events and states until it has ended in the cluster.
func (w *Worker) follow(ctx context.Context, id string) error {
	r, err := carillon.OpenRun(w.config.RunDir(id))
	if err != nil {
		return err
	}

	l := newListener(w.queue, id)
	env := carillon.Env{OnEvent: func(e run.Event) {
		l.onEvent(e)
		if s, ok := e.(run.Status); ok && !s.State.HasEnded() {
			w.queue.setClusterState(ctx, id, s.State)
		}
	}}

	return carillon.Cluster{Client: w.config.Cluster}.Follow(ctx, env, r)
}

// recordOutcome saves how an attempt has ended. It retries while the disk is full, unless the job is being deleted.
func (w *Worker) recordOutcome(ctx, jobCtx context.Context, taken Job, failure error) {
	id := taken.ID
	attempt := taken.attempt
	if errors.Is(failure, isolate.ErrDiskLimit) {
		_ = os.RemoveAll(w.config.RunDir(id)) // If this fails, the files stay until the job is deleted.
	}

	o := outcome{failure: failure}
	if failure == nil && attempt.stage.hasResult() {
		o.result, o.run, o.failure = w.readResult(id)
	}
	if headline := o.result.Headline; headline != nil {
		newListener(w.queue, id).add(Event{Level: "info", Message: headline.String()})
	}

	for {
		ended := w.queue.tryEndAttempt(ctx, jobCtx, taken, o)
		if ended {
			return
		}
		wait.Sleep(ctx, diskInterval, attempt.deleted) // A full disk may have room again by then.
	}
}

// afterAttempt returns a job's record after an attempt has ended, and a message for its events. r is the job's run
// if the attempt has produced a result. An interrupted job is queued again, unless it was paused or cancelled.
func afterAttempt(j Job, r *carillon.Run, failure error, interrupted bool) (next Job, message string) {
	j.Live = Live{}

	switch {
	case interrupted:
		j.Starts = 0
		if !j.State.HasEnded() {
			j.State = job.Queued
		}
		return j, ""

	case errors.Is(failure, isolate.ErrCrashed):
		j.State = job.Queued
		j.Crash = failure.Error()
		return j, "the job starts again: " + j.Crash

	case errors.Is(failure, carillon.ErrStoreFull), errors.Is(failure, syscall.ENOSPC):
		j.State = job.Queued
		j.Starts = 0
		j.notBefore = time.Now().Add(fullDiskWait)
		j.Live.Activity = waitingForDisk
		return j, "the job waits for free disk space: " + failure.Error()

	case errors.Is(failure, carillon.ErrStopped):
		// Someone has run `carillon jobs cancel`, or all machines have left.
		j.State = job.Stopped
		j.Starts = 0
		return j, "the job was stopped, and can be resumed"

	case failure != nil:
		_, j.BadInput = errors.AsType[*carillon.InputError](failure)
		j.State = job.Failed
		j.Finished = time.Now()
		j.Error = shorten(failure.Error())
		return j, "the job has failed: " + j.Error

	case r == nil && j.Stage == submitting:
		// The job has been submitted to the cluster.
		j.Stage = following
		j.State = job.Queued
		j.Starts = 0
		return j, ""

	case r == nil:
		// The job has finished in the cluster, and its result has yet to be fetched.
		j.Stage = scoring
		j.State = job.Running
		return j, ""
	}

	// If the curve cannot be read, the tokens are not counted.
	curve, _ := r.Curve()
	for _, m := range curve {
		j.Tokens += m.Tokens
	}

	j.State = job.Finished
	j.Finished = time.Now()
	j.AdapterSHA256 = r.AdapterSHA256
	return j, "the job has finished: its model is " + j.ModelID()
}

// readResult reads the run of a job whose process has succeeded.
func (w *Worker) readResult(id string) (Result, *carillon.Run, error) {
	r, err := carillon.OpenRun(w.config.RunDir(id))
	if err != nil {
		return Result{}, nil, err
	}

	// If the events cannot be read, the result has only the run's own warnings.
	events, _ := w.queue.Events(id)
	return w.results.Summarize(r, events), r, nil
}

// Preview plans a request in a child process, without training. After an error, the preview may be partly filled in.
func (w *Worker) Preview(ctx context.Context, r Request) (p isolate.Preview, err error) {
	text, err := w.queue.recipeText(r, "preview")
	if err != nil {
		return p, err
	}
	recipe, err := parseRecipe("preview", text)
	if err != nil {
		return p, err
	}

	ctx, cancel := context.WithTimeout(ctx, w.config.PreviewTimeout)
	defer cancel()

	free, err := w.scratch.helpers.Wait(ctx)
	if err != nil {
		return p, err
	}
	defer free()

	process, err := w.scratch.newProcess(r.TrainingFile, r, w.config.JobMemory/4)
	if err != nil {
		return p, err
	}
	defer os.RemoveAll(process.TempDir)

	return process.Preview(ctx, recipe)
}
