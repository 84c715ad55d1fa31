package train

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"carillon/allreduce"
	"carillon/job"
)

// Why the context of a roster ended.
var (
	errSuperseded = errors.New("superseded") // a higher forced roster has come
	errLost       = errors.New("lost")       // a member died, or will not take part in this sum
	errDone       = errors.New("done")
)

// fatalError marks an error that would come again on any roster. It ends the job.
type fatalError struct{ error }

func (e fatalError) Unwrap() error { return e.error }

func fatal(err error) error {
	if err == nil {
		return nil
	}
	return fatalError{err}
}

func isFatal(err error) bool {
	var f fatalError
	return errors.As(err, &f)
}

// reportFailure records for the next heartbeat that a sum failed on this roster. It returns
// nil, because the next roster repeats the step. Only if that would fail again does it
// return an error, which ends Run.
func (t *Trainer) reportFailure(ctx context.Context, err error) error {
	var diverged *DivergenceError
	if isFatal(err) || errors.As(err, &diverged) || errors.Is(err, errStopped) {
		return err
	}
	if cause := context.Cause(ctx); cause != nil && !errors.Is(cause, errSuperseded) && !errors.Is(cause, errLost) {
		return cause // Run's own context has ended
	}
	t.mu.Lock()
	t.rosters.failed, t.rosters.stalled = true, errors.Is(err, allreduce.ErrStalled)
	for _, id := range allreduce.Suspects(err) {
		t.addSuspect(id)
	}
	number := t.rosters.current.Number
	t.mu.Unlock()
	if !errors.Is(context.Cause(ctx), errSuperseded) {
		t.cfg.Log.Warn("sum failed; waiting for the next roster", "roster", number, "error", err)
	}
	t.cfg.Reporter.Changed()
	return nil
}

// memberLost is called when the connection to a member breaks. It cancels the current sum.
func (t *Trainer) memberLost(id job.NodeID, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.addSuspect(id)
	t.abortRoster(fmt.Errorf("%v: %w: %w", id, errLost, err))
}

// addSuspect adds a member of the current roster to those that the next heartbeat suspects.
// t.mu is held.
func (t *Trainer) addSuspect(id job.NodeID) {
	if t.rosters.current.Has(id) && !slices.Contains(t.rosters.suspects, id) {
		t.rosters.suspects = append(t.rosters.suspects, id)
	}
}
