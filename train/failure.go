package train

import (
	"context"
	"errors"

	"carillon/allreduce"
	"carillon/engine"
	"carillon/internal/errcode"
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
	return fatalError{error: err}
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

	t.membership.fail(err)
	if !errors.Is(context.Cause(ctx), errSuperseded) {
		t.cfg.Log.Warn("sum failed; waiting for the next roster", "roster", t.membership.roster().Number, "error", err)
	}
	t.cfg.Reporter.Changed()

	return nil
}

// afterFailure returns Run's error for one that has ended training. If a device has failed or hangs, the host's state is
// still whole, so it is offered to the leader. A gradient that is not finite may come from a faulty device.
func (t *Trainer) afterFailure(err error) error {
	var second error
	switch code := errcode.Of(err); {
	case code == errcode.DeviceFailed || code == errcode.DeviceHung:
		if t.membership.isMember() {
			t.replica.report()
		}
		second = t.saving.saveAnyway(-1, 0)
	case errors.Is(err, allreduce.ErrNotFinite):
		second = t.health.test()
	}

	if errors.Is(second, engine.ErrWrongResults) {
		return second
	}
	return err
}
