// Package engine runs the lanes of a training step on the devices of one node. It knows neither other nodes nor architectures:
// package train calls it from above, and package model/devices implements its devices.
//
// A Step computes the lanes' gradients bucket by bucket, and quantizes and sums each bucket into one vector of
// integers for the all-reduce. An Update brings the optimizer's new weights to the devices. The result is bitwise
// identical no matter which device computes a lane, or when.
//
// Every call to a device runs under a watchdog. A device that returns an error leaves the Pool, and the step can be repeated on
// the others (IsTransient). If the last device fails, or any device hangs or computes wrong results, the node must end.
package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"carillon/allreduce"
	"carillon/internal/errcode"
	"carillon/internal/watchdog"
	"carillon/shard"
)

var (
	// ErrDeviceFailed means that the node's last device has failed. The job may still run on another machine.
	ErrDeviceFailed = errcode.New(errcode.DeviceFailed, "the device has failed")

	// ErrWrongResults means that a device has failed its self-test, or that memory is corrupted.
	ErrWrongResults = errcode.New(errcode.WrongResults, "this machine computes wrong results")

	errDeviceLost  = errors.New("a device has failed")
	errInterrupted = errors.New("interrupted")
)

// IsTransient reports whether the work can be repeated after an error: its context has ended, one of several devices has failed, or
// a copy between two of them was wrong.
func IsTransient(err error) bool {
	return errors.Is(err, errInterrupted) || errors.Is(err, errDeviceLost) || errors.Is(err, ErrBadCopy)
}

// Config is what an Engine needs besides the model. All fields are required.
type Config struct {
	Data      *shard.Set
	Sampler   shard.Sampler
	Quantizer allreduce.Quantizer

	// Progress signals that the engine is not stuck. It is called after each batch, and once a second during a call
	// to a device, until that call exceeds the watchdog's timeout.
	Progress func()
	// Drill is a hook for injecting faults. It is called in the phases job.DuringForward and job.DuringBackward.
	// Its steps count from 1.
	Drill func(step uint64, during string)
}

// Engine runs batches on a node's devices. One goroutine uses it and its steps, unless a method says otherwise.
type Engine struct {
	model    Model
	cfg      Config
	watchdog *watchdog.Watchdog

	step  *Step                 // the most recent step, whose lanes Begin may reuse
	spare []*allreduce.Gradient // free list of gradient buffers
}

// New returns an engine. Call Upload before it runs a batch.
func New(m Model, cfg Config) *Engine {
	e := &Engine{
		model:    m,
		cfg:      cfg,
		watchdog: &watchdog.Watchdog{Compiling: m.Compiling, Waiting: cfg.Progress},
	}
	e.step = &Step{engine: e}
	return e
}

// Expect tells the watchdog how long a step takes on other nodes. The watchdog derives its timeout from that until
// this node has timed a step of its own. Expect is safe for concurrent use.
func (e *Engine) Expect(stepTime time.Duration) { e.watchdog.Expect(stepTime) }

// Concurrency returns how many lanes run at the same time.
func (e *Engine) Concurrency() (n int) {
	for _, d := range e.model.Pool.working() {
		n += d.Concurrency()
	}
	return n
}

// SelfTest runs the test batch on each device. It first discards the lanes in progress, to free their device memory.
func (e *Engine) SelfTest() error {
	e.DropLanes()

	err := e.onEachDevice(e.model.Pool.working(), func(_ int, d *device) error { return d.SelfTest() })
	return unlessTransient(err)
}

// call runs work on a device under the watchdog. b is the batch that work computes, or nil. The watchdog's timer
// restarts whenever work calls progress. An error that is not an interruption and has no code (package errcode)
// counts as a failure of the device, and is passed to Pool.remove.
//
// If the device hangs, call returns an error while work is still running. After an error, the caller must
// therefore not read the variables that work writes.
func (e *Engine) call(d *device, b *shard.Batch, work func(progress func()) error) error {
	tokens := 0
	if b != nil {
		tokens = b.Size()
	}

	err := e.watchdog.Run(tokens, func(progress func()) error {
		d.calls.Add(1)
		defer d.calls.Add(-1)
		return work(progress)
	})

	switch {
	case err == nil, errors.Is(err, errInterrupted):
		return err
	case errors.Is(err, ErrWrongResults):
		d.hasWrongResults.Store(true)
		return err
	case errcode.Of(err) != "":
		return err
	default:
		return e.model.Pool.remove(d, err)
	}
}

// onEachDevice calls work for all of the devices at the same time, under the watchdog.
func (e *Engine) onEachDevice(devices []*device, work func(i int, d *device) error) error {
	errs := make([]error, len(devices))

	var calls sync.WaitGroup
	for i, d := range devices {
		calls.Go(func() {
			errs[i] = e.call(d, nil, func(func()) error { return work(i, d) })
		})
	}
	calls.Wait()

	return Worst(errs...)
}

// schedule runs len(placement) tasks. placement[i] is the device of task i, or nil if any device will do. Each
// device takes its tasks in order, up to its concurrency. No task begins after an error, or when ctx has ended.
func (e *Engine) schedule(ctx context.Context, placement []*device, run func(task int, d *device) error) error {
	var mu sync.Mutex // guards taken and failure
	taken := make([]bool, len(placement))
	var failure error

	// next records the error of a worker's last task, and returns its next task, or -1.
	next := func(d *device, err error) int {
		mu.Lock()
		defer mu.Unlock()

		failure = Worst(failure, err)
		if failure != nil || ctx.Err() != nil {
			return -1
		}

		for task, wanted := range placement {
			if !taken[task] && (wanted == nil || wanted == d) {
				taken[task] = true
				return task
			}
		}
		return -1
	}

	var workers sync.WaitGroup
	for _, d := range e.model.Pool.working() {
		for range d.Concurrency() {
			task := next(d, nil)
			workers.Go(func() {
				for task >= 0 {
					err := run(task, d)
					task = next(d, err)
					e.cfg.Progress()
				}
			})
		}
	}
	workers.Wait()

	if failure != nil {
		return failure
	}
	if !slices.Contains(taken, false) {
		return nil
	}

	// Tasks are left over either because ctx has ended, or because their device is no longer in the pool.
	if err := interruption(ctx); err != nil {
		return err
	}
	return errDeviceLost
}

// interruption returns an error if ctx has ended.
func interruption(ctx context.Context) error {
	if ctx.Err() == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", errInterrupted, context.Cause(ctx))
}

// Worst returns the error that matters most: wrong results, then any that ends the node, then any other.
func Worst(errs ...error) error {
	for _, err := range errs {
		if errors.Is(err, ErrWrongResults) {
			return err
		}
	}

	for _, err := range errs {
		if err != nil && !IsTransient(err) {
			return err
		}
	}

	return cmp.Or(errs...)
}

// unlessTransient returns err, or nil if err is transient. It is used for work that a lost device need not finish;
// the Pool has already logged the loss.
func unlessTransient(err error) error {
	if IsTransient(err) {
		return nil
	}
	return err
}
