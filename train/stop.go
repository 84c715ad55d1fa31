package train

import (
	"context"
	"errors"

	"carillon/job"
)

// A node that is told to stop saves first (docs/internals/protocol.md#saving-comes-first). It needs no other
// node for that, and does not wait for a lane, which may take minutes: the state does not
// change until the next update, so another goroutine can save it.

// errStopped says that the state must not change any more.
var errStopped = errors.New("the job is stopped")

// withState calls use while nothing else changes or saves the state, unless this node has to stop.
func (t *Trainer) withState(use func() error) error {
	t.stateLock <- struct{}{}
	defer func() { <-t.stateLock }()
	if t.mustStop() {
		return errStopped
	}
	return use()
}

// changeState calls change when the state may change: passes that prepare has begun are ended,
// and the Saver no longer reads it.
func (t *Trainer) changeState(change func() error) error {
	t.computer.endStep()
	return t.withState(func() error {
		t.cfg.Saver.Release(func() { t.work.Add(1) })
		if t.mustStop() { // the Saver may just have stored this state, which is then the last one
			return errStopped
		}
		return change()
	})
}

func (t *Trainer) mustStop() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.orders.stop
}

// stopOnOrder waits for the order to stop, or for the end of ctx. On the order it calls drop, which
// ends the work under way, and saves the state.
func (t *Trainer) stopOnOrder(ctx context.Context, drop context.CancelCauseFunc) (err error) {
	if t.await(ctx, func() bool { return t.orders.stop }) != nil {
		return nil
	}
	drop(errStopped)
	t.stateLock <- struct{}{} // waits for an update
	defer func() { <-t.stateLock }()
	t.mu.Lock()
	r := t.rosters.current
	t.mu.Unlock()
	err = t.saveUnsaved(r.Rank(t.cfg.Self), len(r.Members))
	t.locked(func() { t.orders.stopped = true })
	t.cfg.Log.Info("stopped", job.LogAt, t.at(r))
	t.cfg.Reporter.Changed()
	return err
}
