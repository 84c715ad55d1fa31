package sim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"carillon/checkpoint"
	"carillon/internal/testing/nettest"
	"carillon/job"
	"carillon/objstore"
)

// bucket is a store in memory that can be slow or down.
type bucket struct {
	*objstore.Mem // for users, whom its faults do not concern
	w             *world
	delay         atomic.Int64 // nanoseconds of each call, beyond the network's latency
	down          atomic.Int64 // faults because of which each call fails with 503
	flaky         atomic.Int64 // faults because of which each third call takes effect, and then fails
	full          atomic.Int64 // faults because of which each write fails
	calls         atomic.Int64
}

func newBucket(w *world) *bucket {
	b := &bucket{Mem: &objstore.Mem{}, w: w}
	for hash, data := range shardBytes {
		if err := objstore.PutOnce(w.ctx, b.Mem, checkpoint.ShardKey(hash.String()), data); err != nil {
			w.t.Fatal(err)
		}
	}
	return b
}

// isWell reports whether the bucket has no fault.
func (b *bucket) isWell() bool {
	return b.delay.Load() == 0 && b.down.Load() == 0 && b.flaky.Load() == 0 && b.full.Load() == 0
}

// latest returns the manifest that a job's HEAD names; the zero one if there is none.
func (b *bucket) latest(id job.ID) checkpoint.Manifest {
	m, _ := checkpoint.Latest(context.Background(), b.Mem, id)
	return m
}

// keys lists the objects with a prefix.
func (b *bucket) keys(prefix string) (keys []string) {
	_ = b.List(context.Background(), prefix, func(key string) error { keys = append(keys, key); return nil })
	return keys
}

// open returns a process's connection, which retries as that of package objstore/open does.
func (b *bucket) open(p *nettest.Process, expired *atomic.Bool) objstore.Store {
	return objstore.Retry(connection{b, p, expired}, time.Minute)
}

// connection is one process's way to the bucket.
type connection struct {
	b       *bucket
	from    *nettest.Process
	expired *atomic.Bool // its keys
}

var (
	errSlowDown = fmt.Errorf("%w: 503 Slow Down", objstore.ErrTemporary)
	errExpired  = fmt.Errorf("%w: 400 ExpiredToken", objstore.ErrTemporary)
)

// call makes a call, unless the process has ended or the bucket is down.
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

// write is call for a call that needs room.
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
		if tag, err = c.b.CompareAndSwap(ctx, key, old, value); err == nil {
			c.b.w.judge.sawHead(before, value)
		}
		return err
	})
	return tag, err
}

func (c connection) List(ctx context.Context, prefix string, fn func(string) error) error {
	return c.call(ctx, func() error { return c.b.List(ctx, prefix, fn) })
}

func (c connection) Remove(ctx context.Context, key string) error {
	return c.call(ctx, func() error { return c.b.Remove(ctx, key) })
}
