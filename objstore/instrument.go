package objstore

import (
	"context"
	"errors"
	"io"
	"time"
)

// These are the outcomes of a call that are reported to an Observer.
const (
	OK        = "ok"
	Refused   = "refused" // ErrExist, ErrNotExist or ErrStale
	Temporary = "temporary"
	Failed    = "failed"
)

// Observer is called after each call of a store with its name (put, get, swap, list or
// remove), its outcome, its duration and the bytes that it moved.
type Observer func(call, outcome string, took time.Duration, bytes int64)

// Instrument returns a store that reports each call of s to observe.
func Instrument(s Store, observe Observer) Store {
	return instrumentedStore{Store: s, observe: observe}
}

type instrumentedStore struct {
	Store
	observe Observer
}

func outcome(err error) string {
	switch {
	case err == nil:
		return OK
	case errors.Is(err, ErrExist), errors.Is(err, ErrNotExist), errors.Is(err, ErrStale):
		return Refused
	case errors.Is(err, ErrTemporary):
		return Temporary
	}
	return Failed
}

func (s instrumentedStore) PutIfAbsent(ctx context.Context, key string, r io.Reader, size int64) error {
	start := time.Now()
	err := s.Store.PutIfAbsent(ctx, key, r, size)
	s.observe("put", outcome(err), time.Since(start), size)
	return err
}

// Get calls the observer when the returned reader is closed, so that the duration includes the download.
func (s instrumentedStore) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, Info, error) {
	start := time.Now()
	r, info, err := s.Store.Get(ctx, key, off, n)
	if err != nil {
		s.observe("get", outcome(err), time.Since(start), 0)
		return nil, info, err
	}
	return &instrumentedReader{ReadCloser: r, start: start, observe: s.observe}, info, nil
}

type instrumentedReader struct {
	io.ReadCloser
	start   time.Time
	observe Observer
	bytes   int64
	err     error
	closed  bool
}

func (r *instrumentedReader) Read(p []byte) (int, error) {
	n, err := r.ReadCloser.Read(p)
	r.bytes += int64(n)
	if err != nil && err != io.EOF {
		r.err = err
	}
	return n, err
}

func (r *instrumentedReader) Close() error {
	if !r.closed {
		r.closed = true
		r.observe("get", outcome(r.err), time.Since(r.start), r.bytes)
	}
	return r.ReadCloser.Close()
}

func (s instrumentedStore) CompareAndSwap(ctx context.Context, key, old string, value []byte) (string, error) {
	start := time.Now()
	tag, err := s.Store.CompareAndSwap(ctx, key, old, value)
	s.observe("swap", outcome(err), time.Since(start), int64(len(value)))
	return tag, err
}

func (s instrumentedStore) List(ctx context.Context, prefix string, fn func(key string) error) error {
	start := time.Now()
	err := s.Store.List(ctx, prefix, fn)
	s.observe("list", outcome(err), time.Since(start), 0)
	return err
}

func (s instrumentedStore) Remove(ctx context.Context, key string) error {
	start := time.Now()
	err := s.Store.Remove(ctx, key)
	s.observe("remove", outcome(err), time.Since(start), 0)
	return err
}

// Counted returns a store that reports download progress. After each read from an object, it calls received with
// the number of bytes, on the reading goroutine.
func Counted(s Store, received func(n int)) Store {
	return counted{Store: s, received: received}
}

type counted struct {
	Store
	received func(int)
}

// Get implements Store.
func (s counted) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, Info, error) {
	r, info, err := s.Store.Get(ctx, key, offset, length)
	if err != nil {
		return nil, info, err
	}
	return countedReader{ReadCloser: r, received: s.received}, info, nil
}

type countedReader struct {
	io.ReadCloser
	received func(int)
}

func (r countedReader) Read(b []byte) (int, error) {
	n, err := r.ReadCloser.Read(b)
	if n > 0 {
		r.received(n)
	}
	return n, err
}
