package train

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"carillon/allreduce"
	"carillon/internal/errcode"
)

// All nodes add up the same wrong gradient, so equal digests cannot show that a device computes wrongly. Each node
// therefore repeats its test batch at checkpoints (docs/internals/protocol.md#a-checkpoint-waits-for-the-test-batch).

// ErrWrongResults is in the chain of Run's error if a device has failed its test, or the state has changed in memory.
// What this node has computed since Status.Untested may be wrong.
var ErrWrongResults = errcode.New(errcode.WrongResults, "this machine computes wrong results")

// badMemory returns the error for a state that no longer has its hash.
func badMemory(step uint64) error {
	return fatal(fmt.Errorf("%w: the state of step %d has changed in its memory", ErrWrongResults, step))
}

// noteWork records that this node's devices compute for a step, or for its evaluation.
func (t *Trainer) noteWork(step uint64) {
	t.locked(func() { t.untested = min(cmp.Or(t.untested, step), step) })
}

// testDue reports whether a checkpoint waits for this node's test, or this node no longer trains. After the order to stop,
// saving comes first: see testAfterStop. t.mu is held.
func (t *Trainer) testDue() bool {
	awaited := t.untested <= max(t.orders.testThrough, t.orders.savedLocally)
	return t.untested > 0 && !t.orders.stop && (awaited || !t.rosters.current.Has(t.cfg.Self))
}

// testIfDue runs the test batch if that is due. Its errors are fatal.
func (t *Trainer) testIfDue() error {
	t.mu.Lock()
	due := t.testDue()
	t.mu.Unlock()
	if !due {
		return nil
	}
	return t.test()
}

// test runs the test batch on each device. Its errors are fatal.
func (t *Trainer) test() error {
	t.computer.dropLanes() // the test needs their memory
	err := ErrDeviceLost
	for errors.Is(err, ErrDeviceLost) {
		err = t.computer.watchdog.Run(0, t.cfg.Test)
	}
	if err != nil {
		return modelError(fmt.Errorf("test batch: %w", err))
	}
	t.locked(func() { t.untested = 0 })
	t.cfg.Reporter.Changed()
	return nil
}

// testAfterStop runs the test batch while the emergency checkpoint is being stored. It returns only ErrWrongResults: the job
// has stopped, so it needs no working device.
func (t *Trainer) testAfterStop() error {
	if t.Status().Untested == 0 {
		return nil
	}
	if err := t.test(); errors.Is(err, ErrWrongResults) {
		return err
	}
	return nil
}

// idle is await, but runs the test batch meanwhile whenever that is due.
func (t *Trainer) idle(ctx context.Context, ready func() bool) error {
	for {
		isReady := false
		err := t.await(ctx, func() bool {
			isReady = ready()
			return isReady || t.testDue()
		})
		if err != nil || isReady {
			return err
		}
		if err := t.test(); err != nil {
			return err
		}
	}
}

// afterFailure returns Run's error for one that has ended training. If a device has failed or hangs, the host's state is
// still whole, so it is offered to the leader. A gradient that is not finite may come from a faulty device.
func (t *Trainer) afterFailure(err error) error {
	var second error
	switch code := errcode.Of(err); {
	case code == errcode.DeviceFailed || code == errcode.DeviceHung:
		second = t.withState(func() error { return t.saveUnsaved(-1, 0) })
	case errors.Is(err, allreduce.ErrNotFinite):
		second = t.test()
	}
	if errors.Is(second, ErrWrongResults) {
		return second
	}
	return err
}
