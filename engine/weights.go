package engine

import (
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
)

// Upload discards the passes in progress, and sets the trainable parameters of every working device. It returns the buffer to
// which the caller must write later updates. That is either weights itself, or a copy that the devices read directly.
func (e *Engine) Upload(weights []float32) ([]float32, error) {
	e.DropLanes()

	// Each device gets the buffer that the previous one has returned, so that all share one.
	buffer := weights
	for _, d := range e.model.Pool.working() {
		var shared []float32
		err := e.call(d, nil, func(func()) (err error) {
			shared, err = d.Upload(buffer)
			return err
		})
		if IsTransient(err) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("copy the parameters to the device: %w", err)
		}

		buffer = shared
	}
	return buffer, nil
}

// Verify reads a parameter back from each device. The error wraps ErrWrongResults if a copy differs from the host's.
func (e *Engine) Verify(name string, host []float32) error {
	err := e.onEachDevice(e.model.Pool.working(), func(_ int, d *device) error {
		got, err := d.ReadBack(name)
		if err != nil {
			return fmt.Errorf("read %s back from the device: %w", name, err)
		}

		for i := range host {
			if i >= len(got) || math.Float32bits(got[i]) != math.Float32bits(host[i]) {
				return fmt.Errorf("%w: the device's copy of %s differs from the host's at element %d of %d, so one has bad memory",
					ErrWrongResults, name, i, len(host))
			}
		}
		return nil
	})
	return unlessTransient(err)
}

// An Update keeps the devices in sync while one optimizer step changes the weights in place. Call Changed for each updated
// range, Finished for each bucket in ascending order, and then End.
//
// If the weights are uploaded during the forward pass (Model.StreamsWeights), the next step's forward pass runs concurrently,
// one bucket behind the optimizer (cluster/PROTOCOL.md#the-forward-pass-follows-the-update). That pass does not modify the
// weights. End pauses it, and the next step resumes it.
//
// The methods of a nil Update do nothing.
type Update struct {
	engine  *Engine
	weights []float32

	updated   chan int // the buckets that the optimizer has finished
	ended     atomic.Bool
	following sync.WaitGroup
	err       error
}

// BeginUpdate must be called before an optimizer step. weights is the buffer that Upload has returned. stepsDone
// is the number of finished steps, including this one. nextLanes are this node's lanes of the next step, if there
// is one. The engine must not be used until End has returned.
func (e *Engine) BeginUpdate(ctx context.Context, weights []float32, stepsDone uint64, nextLanes []int) *Update {
	e.DropLanes()

	u := &Update{engine: e, weights: weights, updated: make(chan int, e.model.Buckets.Count())}
	if e.model.QuantizesOnDevice {
		u.following.Go(func() { u.err = unlessTransient(u.follow(ctx, stepsDone, nextLanes)) })
	}
	return u
}

// follow frees the outdated weights on the devices. If Model.StreamsWeights is set, follow then runs the next step's forward
// pass as the optimizer finishes the buckets.
func (u *Update) follow(ctx context.Context, stepsDone uint64, nextLanes []int) error {
	e := u.engine
	if err := e.onEachDevice(e.model.Pool.working(), func(_ int, d *device) error { return d.Unload() }); err != nil {
		return err
	}
	if !e.model.StreamsWeights {
		return nil
	}

	next := e.Begin(stepsDone, nextLanes)
	for bucket := range u.updated {
		if u.ended.Load() {
			return nil
		}
		if bucket == 0 {
			continue
		}

		// Stay one bucket behind the optimizer, because a bucket's forward pass prefetches the next bucket's weights.
		if err := next.forward(ctx, bucket-1); err != nil {
			return err
		}
	}
	return nil
}

// Changed converts the updated weights [from, to) to the devices' data type. Call it right after updating them,
// while they are still in the core's cache. It is safe for concurrent use.
func (u *Update) Changed(from, to int) {
	if u != nil && u.engine.model.Convert != nil {
		u.engine.model.Convert(from, to)
	}
}

// Finished says that all weights of a bucket have their new values. It does not block.
func (u *Update) Finished(bucket int) {
	if u != nil {
		u.updated <- bucket
	}
}

// End returns when the engine can be used with the new weights. Its errors are not transient.
func (u *Update) End() error {
	if u == nil {
		return nil
	}

	u.ended.Store(true)
	close(u.updated)
	u.following.Wait()

	if u.engine.model.QuantizesOnDevice {
		return u.err
	}

	_, err := u.engine.Upload(u.weights)
	return err
}
