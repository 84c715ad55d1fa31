package track

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"carillon/internal/mlflow"
	"carillon/run"
)

// tracker writes one run to one experiment tracker. A call that fails may still have taken effect, so the queue calls
// open again after each error, to learn what was stored.
type tracker interface {
	// name returns the tracker's name for messages.
	name() string
	// open finds the run in the tracker, or creates it with its hyperparameters. It returns the last stored step of
	// each metric. On success, the map must not be nil.
	open(ctx context.Context) (lastSteps, error)
	// write appends points.
	write(ctx context.Context, points []point) error
	// end records how the run has ended.
	end(ctx context.Context, record run.Record) error
}

const (
	// batchSize is the largest number of points in one write.
	batchSize = mlflow.MaxMetrics
	// callTimeout limits one call to a tracker.
	callTimeout = 30 * time.Second

	// The pause between two attempts doubles with each error, from minPause to maxPause.
	minPause = time.Second
	maxPause = 30 * time.Second

	// At the end of a run, finish waits up to answerTimeout for the pending points to be written. If the tracker's last
	// call has succeeded, it waits up to drainTimeout longer.
	answerTimeout = 2 * time.Second
	drainTimeout  = 8 * time.Second
)

var errTooSlow = errors.New("it has not answered in time")

// queue holds the points that one tracker has not confirmed, and writes them in the background.
type queue struct {
	env     run.Env
	tracker tracker
	written lastSteps // the last stored step of each metric; nil if the tracker must be opened first

	mu      sync.Mutex
	pending []point

	isWorking atomic.Bool // whether the last call has succeeded
	ended     chan run.Record
	abandon   context.CancelCauseFunc
	done      chan struct{}
}

func startQueue(ctx context.Context, env run.Env, t tracker) *queue {
	q := &queue{env: env, tracker: t, ended: make(chan run.Record, 1), done: make(chan struct{})}

	ctx, q.abandon = context.WithCancelCause(ctx)
	go q.run(ctx)
	return q
}

func (q *queue) add(points []point) {
	q.mu.Lock()
	defer q.mu.Unlock()

	q.pending = append(q.pending, points...)
}

// nextBatch returns up to batchSize of the oldest pending points, without removing them.
func (q *queue) nextBatch() []point {
	q.mu.Lock()
	defer q.mu.Unlock()

	return q.pending[:min(len(q.pending), batchSize)]
}

// confirm removes the n oldest pending points, which the tracker has stored.
func (q *queue) confirm(n int) {
	q.mu.Lock()
	defer q.mu.Unlock()

	q.pending = q.pending[n:]
}

// finish tells the queue's goroutine that the run has ended, and gives it a limited time to write the pending points.
func (q *queue) finish(record run.Record) {
	q.ended <- record

	q.wait(answerTimeout)
	if q.isWorking.Load() {
		q.wait(drainTimeout)
	}

	q.abandon(errTooSlow)
	<-q.done
}

func (q *queue) wait(timeout time.Duration) {
	select {
	case <-q.done:
	case <-time.After(timeout):
	}
}

func (q *queue) run(ctx context.Context) {
	defer close(q.done)

	record := q.flushUntilEnd(ctx)

	const incomplete = "lacks a part of this run; resuming the run adds it, even if it has finished"
	if err := q.flush(ctx); err != nil {
		q.warn(incomplete, err)
		return
	}
	if err := q.tracker.end(ctx, record); err != nil {
		q.warn(incomplete, err)
	}
}

// flushUntilEnd flushes periodically until finish is called, and returns the record that was passed to finish. After
// an error, it retries with exponential backoff. Only the first error causes a warning.
func (q *queue) flushUntilEnd(ctx context.Context) run.Record {
	pause := minPause
	hasWarned := false

	for {
		err := q.flush(ctx)
		switch {
		case err == nil:
			pause = minPause
		case !hasWarned && ctx.Err() == nil:
			q.warn("cannot be updated; training continues, and the steps are kept for it", err)
			hasWarned = true
		default:
			pause = min(2*pause, maxPause)
		}

		select {
		case record := <-q.ended:
			return record
		case <-time.After(pause):
		}
	}
}

// flush writes all pending points that the tracker does not have.
func (q *queue) flush(ctx context.Context) error {
	if q.written == nil {
		err := q.call(ctx, func(ctx context.Context) (err error) {
			q.written, err = q.tracker.open(ctx)
			return err
		})
		if err != nil {
			return err
		}
	}

	for batch := q.nextBatch(); len(batch) > 0; batch = q.nextBatch() {
		// advance counts the new points as written at once. If the write fails, call resets q.written.
		newPoints := q.written.advance(batch)
		err := q.call(ctx, func(ctx context.Context) error {
			return q.tracker.write(ctx, newPoints)
		})
		if err != nil {
			return err
		}
		q.confirm(len(batch))
	}
	return nil
}

// call runs one call to the tracker, with a timeout. After an error it is unknown which points were stored, so the
// next flush opens the tracker again.
func (q *queue) call(ctx context.Context, do func(context.Context) error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, callTimeout, errTooSlow)
	defer cancel()

	err := do(ctx)
	if err != nil {
		q.written = nil
	}

	q.isWorking.Store(err == nil)
	return err
}

func (q *queue) warn(problem string, err error) {
	q.env.Emit(run.Warning{Text: fmt.Sprintf("%s %s: %v", q.tracker.name(), problem, err)})
}
