package jobs

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"time"

	"carillon"
	"carillon/cluster/ledger"
	"carillon/job"
	"carillon/serve/internal/httperr"
	"carillon/serve/keys"
)

// The causes with which a client ends the worker's job.
var (
	errAsked     = errors.New("requested by a client")
	errCancelled = fmt.Errorf("%w: %w", errAsked, carillon.ErrDiscard)
)

var openStates = slices.DeleteFunc(slices.Clone(job.States), job.State.HasEnded)

// transitions are what a client can do with a job.
var transitions = map[string]struct {
	from  []job.State
	to    job.State
	cause error // for the worker
}{
	"cancel": {append([]job.State{job.Stopped}, openStates...), job.Cancelled, errCancelled},
	"pause":  {openStates, job.Stopped, errAsked},
	"resume": {[]job.State{job.Stopped, job.Held}, job.Queued, errAsked},
}

// Allows reports whether a job can be cancelled, paused or resumed: see Change.
func (j Job) Allows(verb string) bool {
	return !j.deleting && slices.Contains(transitions[verb].from, j.State)
}

// Change carries out cancel, pause or resume. A job that is paused saves its last finished step afterwards.
func (q *Queue) Change(ctx context.Context, id, verb string) (Job, error) {
	j, isCurrent, err := q.change(id, verb, keys.In(ctx))
	if err == nil && j.State == job.Held && q.Cluster != nil {
		j.State = job.Queued
		return j, q.Cluster.For(keys.In(ctx).Name).Update(ctx, job.ID(id), ledger.Update{Held: new(false)})
	}
	if err == nil && !isCurrent && j.State != job.Queued && j.Chosen != nil { // it may have kept running while the server was down
		q.stopOrWarn(ctx, id)
	}
	return j, err
}

func (q *Queue) change(id, verb string, key keys.Key) (_ Job, isCurrent bool, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	j, err := q.findOwn(id, key)
	if err != nil {
		return Job{}, false, err
	}
	if !j.Allows(verb) {
		return Job{}, false, httperr.Conflict("cannot %.20s job %s: it is %s", verb, id, j.State)
	}
	if info, err := os.Stat(q.eventsFile(id)); err == nil && info.Size() > 2*maxEvents && verb == "resume" {
		return Job{}, false, httperr.Conflict("job %s has been paused and resumed too often: create a new one", id)
	}
	if verb == "resume" && j.State == job.Held { // the cluster still has it
		return *j, true, nil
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
	isCurrent = j.attempt != nil
	if isCurrent {
		j.attempt.stop(transitions[verb].cause)
	}
	return next, isCurrent, nil
}

// findOwn is find for a job that a key wants to change. q.mu is held.
func (q *Queue) findOwn(id string, key keys.Key) (*Job, error) {
	j, err := q.find(id)
	if j.Key != "" && j.Key != key.Name && key.Role == keys.Train {
		return j, httperr.New(http.StatusForbidden, "insufficient_permissions",
			"job %s belongs to %s; only that key, or one with role %s, may change it", id, keys.Describe(j.Key), keys.Admin)
	}
	return j, err
}

// byKey names the key of a request, for the end of a message.
func byKey(name string) string {
	if name == "" {
		return ""
	}
	return " (" + keys.Describe(name) + ")"
}
