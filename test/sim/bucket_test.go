package sim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"carillon/checkpoint"
	"carillon/job"
	"carillon/objstore"
	"carillon/train/nettest"
)

// bucket is an in-memory object store with injectable faults.
type bucket struct {
	// Users and the judge access Mem directly, which bypasses the faults.
	*objstore.Mem
	w *world

	delay atomic.Int64 // nanoseconds added to each call, beyond the network's latency
	calls atomic.Int64 // number of calls made while the bucket was flaky

	// Faults may overlap, so these fields count the active faults of each kind.
	down  atomic.Int64 // every call fails with 503
	flaky atomic.Int64 // every third call takes effect, and then fails
	full  atomic.Int64 // every write fails
}

func newBucket(w *world) *bucket {
	b := &bucket{Mem: &objstore.Mem{}, w: w}
	err := storedShards.List(w.ctx, "", func(key string) error {
		data, _, err := objstore.ReadAll(w.ctx, storedShards, key)
		if err != nil {
			return err
		}
		return objstore.PutOnce(w.ctx, b.Mem, key, data)
	})
	if err != nil {
		w.t.Fatal(err)
	}
	return b
}

// isHealthy reports whether the bucket has no fault.
func (b *bucket) isHealthy() bool {
	return b.delay.Load() == 0 && b.down.Load() == 0 && b.flaky.Load() == 0 && b.full.Load() == 0
}

// latest returns the manifest that a job's HEAD points to, or the zero manifest if there is none.
func (b *bucket) latest(id job.ID) checkpoint.Manifest {
	m, _ := checkpoint.Latest(context.Background(), b.Mem, id)
	return m
}

// head returns a job's HEAD, or the zero HEAD if there is none.
func (b *bucket) head(id job.ID) checkpoint.Head {
	head, _, _ := checkpoint.ReadHead(context.Background(), b.Mem, id)
	return head
}

// keys lists the objects with a prefix.
func (b *bucket) keys(prefix string) (keys []string) {
	_ = b.List(context.Background(), prefix, func(key string) error {
		keys = append(keys, key)
		return nil
	})
	return keys
}

// hasCheckpoint reports whether the bucket has any object of a job's checkpoint at the step, in generation 0.
func (b *bucket) hasCheckpoint(name string, step uint64) bool {
	return len(b.keys(name+"/"+checkpoint.Name(0, step))) > 0
}

// open connects a process to the bucket. Failed calls are retried, as with a real store.
func (b *bucket) open(p *nettest.Process, expired *atomic.Bool) objstore.Store {
	return objstore.Retry(connection{b: b, from: p, expired: expired}, time.Minute)
}

// connection implements objstore.Store for one process, and applies the bucket's faults.
type connection struct {
	b       *bucket
	from    *nettest.Process
	expired *atomic.Bool // whether the process's credentials have expired
}

var (
	errSlowDown = fmt.Errorf("%w: 503 Slow Down", objstore.ErrTemporary)
	errExpired  = fmt.Errorf("%w: 400 ExpiredToken", objstore.ErrTemporary)
)

// call runs do after a round trip, unless the process has ended or a fault rejects the call.
func (c connection) call(ctx context.Context, do func() error) error {
	sleep(ctx, 2*c.b.w.latency+time.Duration(c.b.delay.Load()))
	if err := errors.Join(ctx.Err(), c.from.Run(ctx)); err != nil {
		return err
	}

	if c.expired.Load() {
		return errExpired
	}
	if c.b.down.Load() > 0 {
		return errSlowDown
	}

	err := do()
	if c.b.flaky.Load() > 0 && c.b.calls.Add(1)%3 == 0 {
		return errSlowDown
	}
	return err
}

// write is like call, but also fails while the bucket is full.
func (c connection) write(ctx context.Context, do func() error) error {
	return c.call(ctx, func() error {
		if c.b.full.Load() > 0 {
			return objstore.ErrFull
		}
		return do()
	})
}

func (c connection) PutIfAbsent(ctx context.Context, key string, r io.Reader, size int64) error {
	return c.write(ctx, func() error { return c.b.PutIfAbsent(ctx, key, r, size) })
}

func (c connection) Get(ctx context.Context, key string, off, n int64) (r io.ReadCloser, info objstore.Info, err error) {
	err = c.call(ctx, func() (err error) {
		r, info, err = c.b.Get(ctx, key, off, n)
		return err
	})
	return r, info, err
}

func (c connection) CompareAndSwap(ctx context.Context, key, old string, value []byte) (tag string, err error) {
	err = c.write(ctx, func() (err error) {
		before, _, _ := objstore.ReadAll(ctx, c.b.Mem, key)

		tag, err = c.b.CompareAndSwap(ctx, key, old, value)
		if err != nil {
			return err
		}

		c.b.w.judge.sawHead(key, before, value)
		return nil
	})
	return tag, err
}

func (c connection) List(ctx context.Context, prefix string, fn func(string) error) error {
	return c.call(ctx, func() error { return c.b.List(ctx, prefix, fn) })
}

func (c connection) Remove(ctx context.Context, key string) error {
	return c.call(ctx, func() error {
		c.b.w.judge.sawRemoval(key)
		return c.b.Remove(ctx, key)
	})
}
