package jobs

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"time"

	"carillon/cluster/ledger"
	"carillon/job"
	"carillon/launch/isolate"
	"carillon/serve/internal/httperr"
	"carillon/serve/keys"
)

// When a client pauses or cancels a job, the worker's context for that job is cancelled with one of these causes.
var (
	errAsked     = errors.New("requested by a client")
	errCancelled = fmt.Errorf("%w: %w", errAsked, isolate.ErrDiscard)
)

// openStates are the states of a job that has not ended.
var openStates = slices.DeleteFunc(slices.Clone(job.States), job.State.HasEnded)

// transition is a change of state that a client can ask for.
type transition struct {
	from  []job.State
	to    job.State
	cause error // the cause with which the worker's context for the job is cancelled
}

// transitions has the transition for each verb.
var transitions = map[string]transition{
	"cancel": {from: append([]job.State{job.Stopped}, openStates...), to: job.Cancelled, cause: errCancelled},
	"pause":  {from: openStates, to: job.Stopped, cause: errAsked},
	"resume": {from: []job.State{job.Stopped, job.Held}, to: job.Queued, cause: errAsked},
}

// Allows reports whether the job's state allows a verb, which is "cancel", "pause" or "resume".
func (j Job) Allows(verb string) bool {
	return !j.deleting && slices.Contains(transitions[verb].from, j.State)
}

// Change cancels, pauses or resumes a job. It does not wait for the process of a paused job to save its last step.
func (q *Queue) Change(ctx context.Context, id, verb string) (Job, error) {
	j, hasAttempt, err := q.applyTransition(id, verb, keys.In(ctx))
	if err != nil {
		return Job{}, err
	}

	// A held job waits in the cluster's queue without machines, so only the cluster can resume it.
	resumesHeldJob := verb == "resume" && j.State == job.Held
	if resumesHeldJob && q.config.Cluster != nil {
		j.State = job.Queued
		return j, q.config.Cluster.For(keys.In(ctx).Name).Update(ctx, job.ID(id), ledger.Update{Held: new(false)})
	}

	// If the worker is handling the job, it also stops the job in the cluster. Otherwise, a job that was submitted
	// before the server restarted may still be running there, so stop it here.
	wasSubmitted := j.Chosen != nil
	if verb != "resume" && wasSubmitted && !hasAttempt {
		q.stopOrWarn(ctx, id)
	}
	return j, nil
}

// applyTransition saves the job's new state, and cancels the worker's current attempt at the job. hasAttempt reports
// whether the worker was handling the job.
func (q *Queue) applyTransition(id, verb string, key keys.Key) (_ Job, hasAttempt bool, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()

	j, err := q.findOwn(id, key)
	if err != nil {
		return Job{}, false, err
	}
	if !j.Allows(verb) {
		return Job{}, false, httperr.Conflict("cannot %.20s job %s: it is %s", verb, id, j.State)
	}

	if verb == "resume" {
		// Changes of state are logged even if the job's log is full, so they need a limit of their own.
		if info, err := os.Stat(q.config.eventsFile(id)); err == nil && info.Size() > 2*maxEvents {
			return Job{}, false, httperr.Conflict("job %s has been paused and resumed too often: create a new one", id)
		}

		// The caller asks the cluster to release a held job, so the server's record needs no change.
		if j.State == job.Held {
			return *j, j.attempt != nil, nil
		}
	}

	next := *j
	next.State = transitions[verb].to
	next.Stage = submitting
	next.changedBy = key.Name
	if next.IsFinal() {
		next.Finished = time.Now()
	}
	if err := q.save(j, next, "the job is "+string(next.State)+byKey(key.Name)); err != nil {
		return Job{}, false, err
	}

	hasAttempt = j.attempt != nil
	if hasAttempt {
		j.attempt.stop(transitions[verb].cause)
	}
	return next, hasAttempt, nil
}

// findOwn returns a job, or an error if the API key may not change it. The caller holds q.mu.
func (q *Queue) findOwn(id string, key keys.Key) (*Job, error) {
	j, err := q.find(id)
	if err != nil {
		return j, err
	}

	belongsToOther := j.Key != "" && j.Key != key.Name
	if belongsToOther && key.Role == keys.Train {
		return j, httperr.New(http.StatusForbidden, "insufficient_permissions",
			"job %s belongs to %s; only that key, or one with role %s, may change it", id, keys.Describe(j.Key), keys.Admin)
	}
	return j, nil
}

// byKey returns an API key's name in parentheses, as a suffix for a message. It returns "" for an empty name.
func byKey(name string) string {
	if name == "" {
		return ""
	}
	return " (" + keys.Describe(name) + ")"
}
