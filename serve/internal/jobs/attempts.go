package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"carillon"
	"carillon/internal/diskspace"
	"carillon/job"
	"carillon/launch/isolate"
	"carillon/run"
)

// This file has the methods of Queue with which the Worker begins, updates and ends its attempts. An attempt is one try
// at one stage of a job. A local job has a single stage. A job for a cluster has three: submitting it, following its
// progress, and scoring its result.

// beginAttempt picks the oldest job that can run now, gives it a new attempt, and saves its record. stop must cancel the
// attempt's context. It returns false if no job can run, or if the disk is full.
func (q *Queue) beginAttempt(stop context.CancelCauseFunc) (_ Job, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()

	i := slices.IndexFunc(q.jobs, func(j *Job) bool {
		isReady := !j.State.HasEnded() && j.attempt == nil && !j.deleting && time.Now().After(j.notBefore)
		return isReady && q.hasRoom(q.stageOf(j))
	})
	if i < 0 {
		return Job{}, false
	}
	j := q.jobs[i]

	next := *j
	next.attempt = &attempt{stage: q.stageOf(j), stop: stop, deleted: make(chan struct{}), done: make(chan struct{})}
	next.Live = Live{}
	if next.attempt.stage != following {
		next.Starts++
	}
	if next.attempt.stage == local || next.attempt.stage == submitting {
		next.State = job.Preparing
	}

	if err := diskspace.Check(q.config.Dir, diskReserve); err != nil {
		q.waitForDisk(j, err)
		return Job{}, false
	}
	if err := q.save(j, next, ""); err != nil {
		q.waitForDisk(j, err)
		return Job{}, false
	}
	return *j, true
}

func (q *Queue) stageOf(j *Job) stage {
	if q.config.Cluster == nil || j.Fitted {
		return local
	}
	return j.Stage
}

// hasRoom reports whether an attempt at a stage can begin. At most two child processes run at a time: one that submits
// a job, and one that loads a model to train or score it. Following a job needs no process. The caller holds q.mu.
func (q *Queue) hasRoom(s stage) bool {
	if s == following {
		return true
	}

	for _, j := range q.jobs {
		hasProcess := j.attempt != nil && j.attempt.stage != following
		if !hasProcess {
			continue
		}

		// A stage with a result loads a model. The only other stage with a process is submitting.
		isSameKind := j.attempt.stage.hasResult() == s.hasResult()
		if isSameKind {
			return false
		}
	}
	return true
}

// waitForDisk marks a job as waiting for disk space, and warns the operator once. The caller holds q.mu.
func (q *Queue) waitForDisk(j *Job, err error) {
	if j.Live.Activity != waitingForDisk {
		q.config.Env.Emit(run.Warning{Text: fmt.Sprintf("job %s is %s: %v", j.ID, waitingForDisk, err)})
	}
	j.Live = Live{Activity: waitingForDisk}
}

// setClusterState copies the state that the cluster reports into a job. It does nothing once jobCtx has ended, so that
// a late report cannot undo a client's pause or cancellation.
func (q *Queue) setClusterState(jobCtx context.Context, id string, state job.State) {
	q.mu.Lock()
	defer q.mu.Unlock()

	if jobCtx.Err() == nil {
		j, _ := q.find(id)
		j.State = state
	}
}

// recordPlan saves the hyperparameters that the planner has chosen for a job. Their presence also tells later attempts
// to resume the job instead of starting it. If the record cannot be written, recordPlan therefore stops the attempt.
func (q *Queue) recordPlan(id string, p isolate.Planned) {
	q.mu.Lock()
	defer q.mu.Unlock()

	j, _ := q.find(id) // A job is not removed while it has an attempt.
	next := *j

	multiplier := cmp.Or(j.Asked().Multiplier, 1)
	if multiplier != 1 && j.Chosen == nil {
		// The request's learning_rate_multiplier is applied only at the job's first start. Store the planned recipe, which
		// has the multiplied rate, so that a resumed job uses the same rate.
		next.Recipe, _ = json.Marshal(p.Recipe)
	}
	next.Chosen = &Hyperparameters{
		Epochs:     Auto(p.Epochs),
		BatchSize:  Auto(p.BatchSize),
		Multiplier: multiplier,
		Beta:       j.Asked().Beta,
	}
	next.Fitted = p.Fitted

	message := ""
	if j.State == job.Preparing && j.attempt.stage == local {
		next.State = job.Running
		message = "the job is running"
	}

	if err := q.save(j, next, message); err != nil {
		j.attempt.stop(isolate.ErrDiscard)
	}
}

// outcome is how an attempt has ended. The fields run and result are set only if it has produced the job's model.
type outcome struct {
	run     *carillon.Run
	result  Result
	failure error
}

// tryEndAttempt saves an attempt's outcome, and frees the job for its next attempt. The argument taken is the job as
// beginAttempt returned it. If the record cannot be written, the attempt stays open and the result is false: the caller
// must try again later. But if the job is being deleted, or the server is shutting down, the attempt ends unrecorded.
func (q *Queue) tryEndAttempt(serverCtx, jobCtx context.Context, taken Job, o outcome) (ended bool) {
	q.mu.Lock()
	defer q.mu.Unlock()

	// A request to pause or cancel the job cancels jobCtx while it holds q.mu. Check jobCtx under the same lock, so that
	// no such request can arrive between this check and the saving of the new state.
	interrupted := jobCtx.Err() != nil

	j, _ := q.find(taken.ID)
	next, message := afterAttempt(*j, o.run, o.failure, interrupted)
	if next.State == job.Finished {
		next.Result = o.result
	}
	next.Error = q.redactor.WithoutPaths(next.Error)

	err := q.save(j, next, message)
	switch {
	case j.deleting:
		// The job needs neither its record nor its model.
	case err == nil:
		q.offer(*j)
	case serverCtx.Err() == nil:
		q.waitForDisk(j, err)
		return false
	}

	close(taken.attempt.done)
	j.attempt = nil
	q.wakeWorker()
	return true
}
