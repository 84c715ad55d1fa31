package objstore

import (
	"context"
	"io"
	"sync"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"
)

// MaxTransferRequests is the maximum number of concurrent requests of one large transfer. AWS advises one request
// per 85 MB/s ("Performance design patterns for Amazon S3"), so they fill about 20 Gbit/s.
const MaxTransferRequests = 32

// LimitConcurrency returns a store that allows at most n concurrent calls of s; the others wait.
// A Get counts until its reader is closed. This limits a process's memory and connections.
func LimitConcurrency(n int64, s Store) Store {
	slots := semaphore.NewWeighted(n)
	return limitedStore{
		Store:   s,
		acquire: func(ctx context.Context) error { return slots.Acquire(ctx, 1) },
		release: func() { slots.Release(1) },
	}
}

// RateLimit returns a store that makes at most perSecond calls of s per second, with bursts of
// up to perSecond calls. A List counts as one call, even if the server needs several pages.
func RateLimit(perSecond float64, s Store) Store {
	limit := rate.NewLimiter(rate.Limit(perSecond), max(1, int(perSecond)))
	return limitedStore{Store: s, acquire: limit.Wait, release: func() {}}
}

// limitedStore acquires a slot before each call, and releases it afterwards.
type limitedStore struct {
	Store
	acquire func(context.Context) error
	release func()
}

// do waits for a free slot and makes the call.
func (s limitedStore) do(ctx context.Context, call func() error) error {
	if err := s.acquire(ctx); err != nil {
		return err
	}
	defer s.release()
	return call()
}

func (s limitedStore) PutIfAbsent(ctx context.Context, key string, r io.Reader, size int64) error {
	return s.do(ctx, func() error { return s.Store.PutIfAbsent(ctx, key, r, size) })
}

func (s limitedStore) CompareAndSwap(ctx context.Context, key, old string, value []byte) (tag string, err error) {
	err = s.do(ctx, func() error {
		tag, err = s.Store.CompareAndSwap(ctx, key, old, value)
		return err
	})
	return tag, err
}

func (s limitedStore) Remove(ctx context.Context, key string) error {
	return s.do(ctx, func() error { return s.Store.Remove(ctx, key) })
}

// List collects all keys and releases its slot before it calls fn. Otherwise an fn that calls the store could deadlock.
func (s limitedStore) List(ctx context.Context, prefix string, fn func(key string) error) error {
	var keys []string
	err := s.do(ctx, func() error {
		return s.Store.List(ctx, prefix, func(key string) error {
			keys = append(keys, key)
			return nil
		})
	})
	if err != nil {
		return err
	}

	for _, key := range keys {
		if err := fn(key); err != nil {
			return err
		}
	}
	return nil
}

func (s limitedStore) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, Info, error) {
	if err := s.acquire(ctx); err != nil {
		return nil, Info{}, err
	}

	r, info, err := s.Store.Get(ctx, key, off, n)
	if err != nil {
		s.release()
		return nil, Info{}, err
	}
	return &slotReader{ReadCloser: r, release: sync.OnceFunc(s.release)}, info, nil
}

// slotReader keeps its slot until it is closed.
type slotReader struct {
	io.ReadCloser
	release func()
}

func (h *slotReader) Close() error {
	defer h.release()
	return h.ReadCloser.Close()
}
