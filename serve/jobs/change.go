package jobs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"carillon"
	"carillon/job"
	"carillon/serve/httperr"
	"carillon/serve/keys"
)

// The causes with which a client ends the worker's job.
var (
	errAsked     = errors.New("requested by a client")
	errCancelled = fmt.Errorf("%w: %w", errAsked, carillon.ErrDiscard)
)

// transitions are what a client can do with a job.
var transitions = map[string]struct {
	from  []job.State
	to    job.State
	cause error // for the worker
}{
	"cancel": {[]job.State{job.Queued, job.Preparing, job.Running, job.Stopped}, job.Cancelled, errCancelled},
	"pause":  {[]job.State{job.Queued, job.Preparing, job.Running}, job.Stopped, errAsked},
	"resume": {[]job.State{job.Stopped}, job.Queued, errAsked},
}

// Allows reports whether a job can be cancelled, paused or resumed: see Change.
func (j Job) Allows(verb string) bool {
	return !j.deleting && slices.Contains(transitions[verb].from, j.State)
}

// Change carries out cancel, pause or resume. A job that is paused saves its last finished step afterwards.
func (q *Queue) Change(ctx context.Context, id, verb string) (Job, error) {
	j, isCurrent, err := q.change(id, verb, keys.NameIn(ctx))
	if err == nil && !isCurrent && j.State != job.Queued && j.Chosen != nil { // it may have kept running while the server was down
		q.stopOrWarn(ctx, id)
	}
	return j, err
}

func (q *Queue) change(id, verb, key string) (_ Job, isCurrent bool, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	j, err := q.find(id)
	if err != nil {
		return Job{}, false, err
	}
	if !j.Allows(verb) {
		return Job{}, false, httperr.Conflict("cannot %.20s job %s: it is %s", verb, id, j.State)
	}
	if info, err := os.Stat(q.eventsFile(id)); err == nil && info.Size() > 2*maxEvents && verb == "resume" {
		return Job{}, false, httperr.Conflict("job %s has been paused and resumed too often: create a new one", id)
	}
	next := *j
	next.State = transitions[verb].to
	if next.IsFinal() {
		next.Finished = time.Now()
	}
	if err := q.save(j, next, "the job is "+string(next.State)+byKey(key)); err != nil {
		return Job{}, false, err
	}
	isCurrent = q.current != nil && q.current.id == id
	if isCurrent {
		q.current.stop(transitions[verb].cause)
	}
	return next, isCurrent, nil
}

// byKey names the key of a request, for the end of a message.
func byKey(name string) string {
	if name == "" {
		return ""
	}
	return " (" + keys.Describe(name) + ")"
}
