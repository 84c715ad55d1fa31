package train

import (
	"context"
	"errors"

	"carillon/engine"
	"carillon/internal/errcode"
)

// A node's work on a roster runs under its own context. These errors are the causes for canceling that context.
var (
	errSuperseded = errors.New("superseded") // a newer roster has arrived
	errLost       = errors.New("lost")       // a member died, or will not take part in this all-reduce
	errDone       = errors.New("done")
)

// fatalError marks an error that would recur on any roster. It ends Run.
type fatalError struct{ error }

func (e fatalError) Unwrap() error { return e.error }

func fatal(err error) error {
	if err == nil {
		return nil
	}
	return fatalError{error: err}
}

func isFatal(err error) bool {
	var f fatalError
	return errors.As(err, &f)
}

// reportFailure records, for the next heartbeat, that an all-reduce failed on the current roster. It returns nil
// if the next roster can repeat the step, and otherwise an error that ends Run.
func (t *Trainer) reportFailure(ctx context.Context, err error) error {
	var diverged *divergenceError
	if isFatal(err) || errors.As(err, &diverged) || errors.Is(err, errStopped) {
		return err
	}

	cause := context.Cause(ctx)
	rosterEnded := errors.Is(cause, errSuperseded) || errors.Is(cause, errLost)
	if cause != nil && !rosterEnded {
		return cause // Run's own context has ended.
	}

	t.membership.fail(err)
	if !errors.Is(context.Cause(ctx), errSuperseded) {
		t.cfg.Log.Warn("all-reduce failed; waiting for the next roster", "roster", t.membership.roster().Number, "error", err)
	}
	t.cfg.Reporter.Changed()

	return nil
}

// afterFailure handles the error that ended training, and returns the error for Run.
//
// If a device has failed or hangs, the state in host memory is still intact, so it is made available for an
// emergency checkpoint. That is an earlier state if the devices had the current one.
func (t *Trainer) afterFailure(err error) error {
	if code := errcode.Of(err); code != errcode.DeviceFailed && code != errcode.DeviceHung {
		return err
	}

	if t.membership.isMember() {
		t.replica.report()
	}
	t.placement.abandon()

	if saveErr := t.saving.saveAnyway(noRank, 0); errors.Is(saveErr, engine.ErrWrongResults) {
		return saveErr
	}
	return err
}
