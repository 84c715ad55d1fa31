package train

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"carillon/engine"
)

// A wrong gradient reaches all nodes through the all-reduce, so equal digests do not rule out a faulty device.
// At checkpoints, each node therefore repeats its test batch, a fixed input whose correct result is known
// (cluster/PROTOCOL.md#a-checkpoint-waits-for-the-test-batch).

// badMemory returns the error for a state that no longer matches its hash.
func badMemory(step uint64) error {
	return fatal(fmt.Errorf("%w: the state of step %d has changed in its memory", engine.ErrWrongResults, step))
}

// health decides when this node's devices run their test batch. Only the trainer's goroutine uses it, but any
// goroutine may call setOrders or read the field untested.
type health struct {
	runTest  func() error     // runs the test batch on each device
	marks    func() saveMarks // tells which steps have been saved, and whether the node must stop
	isMember func() bool
	reporter Reporter
	changes  *signal

	untested    atomic.Uint64 // first step that this node has worked on since its last test, or 0
	testThrough atomic.Uint64 // the last step whose work the leader wants covered by a device test
}

func (h *health) setOrders(o Orders) {
	if h.testThrough.Swap(o.TestThrough) != o.TestThrough {
		h.changes.wake()
	}
}

// noteWork marks a step as untested. Call it before the devices compute the step or its evaluation.
func (h *health) noteWork(step uint64) {
	if first := h.untested.Load(); first == 0 || step < first {
		h.untested.Store(step)
	}
}

// testDue reports whether the test batch should run now. That requires the devices to have computed something since
// their last test. In addition, either a checkpoint includes that work and cannot be committed without the test, or
// the node is no longer a member. After the order to stop it returns false: saving the state comes first, and
// testAfterStop runs the test afterwards.
func (h *health) testDue() bool {
	untested := h.untested.Load()
	testThrough := h.testThrough.Load()
	marks := h.marks()
	if untested == 0 || marks.stop {
		return false
	}

	awaited := untested <= max(testThrough, marks.savedLocally)
	return awaited || !h.isMember()
}

// testIfDue runs the test batch if that is due. Its errors are fatal.
func (h *health) testIfDue() error {
	if !h.testDue() {
		return nil
	}
	return h.test()
}

// test runs the test batch on each device. Its errors are fatal.
func (h *health) test() error {
	if err := h.runTest(); err != nil {
		return fatal(fmt.Errorf("test batch: %w", err))
	}

	h.untested.Store(0)
	h.reporter.Changed()
	return nil
}

// testAfterStop runs the test batch while the emergency checkpoint is being stored. It ignores all errors except
// engine.ErrWrongResults, because a stopped job needs no working device.
func (h *health) testAfterStop() error {
	if h.untested.Load() == 0 {
		return nil
	}

	if err := h.test(); errors.Is(err, engine.ErrWrongResults) {
		return err
	}
	return nil
}

// idle waits until ready returns true or ctx ends, and runs the test batch meanwhile whenever that is due.
func (h *health) idle(ctx context.Context, ready func() bool) error {
	for {
		isReady := false
		err := h.changes.await(ctx, func() bool {
			isReady = ready()
			return isReady || h.testDue()
		})
		if err != nil {
			return err
		}
		if isReady {
			return nil
		}

		if err := h.test(); err != nil {
			return err
		}
	}
}
