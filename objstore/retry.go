package objstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/cenkalti/backoff/v5"
)

// Retry returns a store that retries calls of s that fail with ErrTemporary, with growing
// pauses, until timeout has passed since the first failure. A CompareAndSwap whose reply was
// lost counts as successful if the object has the new value. A Get continues at the byte
// where it was interrupted.
func Retry(s Store, timeout time.Duration) Store {
	return retryStore{Store: s, timeout: timeout}
}

// OnRetry returns a context that makes a retrying store call notify at each temporary failure.
// The caller thus learns at once that the store is down, and not only after the timeout.
func OnRetry(ctx context.Context, notify func(error)) context.Context {
	return context.WithValue(ctx, failureKey{}, notify)
}

type failureKey struct{}

type retryStore struct {
	Store
	timeout time.Duration // measured from the first failure
}

const (
	firstRetryDelay = 100 * time.Millisecond
	maxRetryDelay   = 5 * time.Second
)

// do repeats a call until it succeeds, fails with an error other than ErrTemporary, or the
// timeout has passed.
func (s retryStore) do(ctx context.Context, call func() error) error {
	b := &backoff.ExponentialBackOff{
		InitialInterval:     firstRetryDelay,
		RandomizationFactor: 0.5,
		Multiplier:          2,
		MaxInterval:         maxRetryDelay,
	}

	attempts := 0
	var firstFailure time.Time
	_, err := backoff.Retry(ctx, func() (struct{}, error) {
		attempts++
		err := call()
		if firstFailure.IsZero() {
			// Measure the timeout from the end of the first attempt. Transferring a large object may take longer
			// than the timeout, and would otherwise never be retried.
			firstFailure = time.Now()
		}

		temporary := errors.Is(err, ErrTemporary)
		if notify, ok := ctx.Value(failureKey{}).(func(error)); ok && temporary {
			notify(err)
		}

		retry := temporary && time.Since(firstFailure) <= s.timeout
		if err != nil && !retry {
			err = backoff.Permanent(err)
		}
		return struct{}{}, err
	}, backoff.WithBackOff(b), backoff.WithMaxElapsedTime(0))

	if attempts > 1 && errors.Is(err, ErrTemporary) {
		return fmt.Errorf("%w (tried %d times)", err, attempts)
	}
	return err
}

func (s retryStore) PutIfAbsent(ctx context.Context, key string, r io.Reader, size int64) error {
	body, start, err := Seekable(r)
	if err != nil {
		return fmt.Errorf("put %s: %w", key, err)
	}

	return s.do(ctx, func() error {
		if _, err := body.Seek(start, io.SeekStart); err != nil {
			return fmt.Errorf("put %s: %w", key, err)
		}
		return s.Store.PutIfAbsent(ctx, key, body, size)
	})
}

func (s retryStore) CompareAndSwap(ctx context.Context, key, old string, value []byte) (tag string, err error) {
	replyLost := false
	err = s.do(ctx, func() (err error) {
		tag, err = s.Store.CompareAndSwap(ctx, key, old, value)
		if replyLost && errors.Is(err, ErrStale) {
			// An earlier attempt may have succeeded, in which case the object has the new value.
			current, currentTag, readErr := ReadAll(ctx, s.Store, key)
			if readErr == nil && bytes.Equal(current, value) {
				tag = currentTag
				return nil
			}
			if errors.Is(readErr, ErrTemporary) {
				return readErr
			}
		}

		if errors.Is(err, ErrTemporary) {
			replyLost = true
		}
		return err
	})
	return tag, err
}

func (s retryStore) Remove(ctx context.Context, key string) error {
	return s.do(ctx, func() error { return s.Store.Remove(ctx, key) })
}

// List repeats a listing that has failed, but skips the keys that it has already passed to fn. An error from fn is
// returned without a retry, even if it is ErrTemporary.
func (s retryStore) List(ctx context.Context, prefix string, fn func(key string) error) error {
	last := ""
	var fnErr error

	err := s.do(ctx, func() error {
		err := s.Store.List(ctx, prefix, func(key string) error {
			if last == "" || key > last {
				last = key
				fnErr = fn(key)
			}
			return fnErr
		})
		if fnErr != nil {
			return nil //nolint:nilerr // Returning nil ends the retries, and List returns fnErr below.
		}
		return err
	})

	if fnErr != nil {
		return fnErr
	}
	return err
}

func (s retryStore) Get(ctx context.Context, key string, off, n int64) (r io.ReadCloser, info Info, err error) {
	err = s.do(ctx, func() error {
		r, info, err = s.Store.Get(ctx, key, off, n)
		return err
	})
	if err != nil {
		return nil, Info{}, err
	}

	from, to, err := ClampRange(key, info.Size, off, n)
	if err != nil {
		return nil, Info{}, errors.Join(err, r.Close())
	}

	return &resumingReader{
		ctx:  ctx,
		s:    s,
		key:  key,
		info: info,
		off:  from,
		end:  to,
		r:    r,
	}, info, nil
}

// resumingReader reads a range of an object. After a temporary error, it requests the rest with a new Get. If the
// object has been replaced in between, the read fails with ErrStale, and ReadAll starts again from the beginning.
type resumingReader struct {
	ctx      context.Context
	s        retryStore
	key      string
	info     Info
	off, end int64
	r        io.ReadCloser
}

func (r *resumingReader) Read(p []byte) (n int, err error) {
	if r.off >= r.end {
		return 0, io.EOF
	}
	if len(p) == 0 {
		return 0, nil
	}

	err = r.s.do(r.ctx, func() error {
		if r.r == nil {
			if err := r.resume(); err != nil {
				return err
			}
		}

		var readErr error
		n, readErr = r.r.Read(p[:min(int64(len(p)), r.end-r.off)])
		r.off += int64(n)
		if n > 0 || readErr == nil {
			return nil
		}

		_ = r.Close() // The next attempt opens a new body.

		if readErr == io.EOF { // The body is shorter than its announced size.
			return fmt.Errorf("get %s: %w: the body ended at byte %d of %d", r.key, ErrTemporary, r.off, r.end)
		}
		return readErr
	})
	return n, err
}

// resume requests the rest of the range.
func (r *resumingReader) resume() error {
	body, info, err := r.s.Store.Get(r.ctx, r.key, r.off, r.end-r.off)
	if err != nil {
		return err
	}
	if info != r.info {
		return errors.Join(fmt.Errorf("get %s: the object changed during the read: %w", r.key, ErrStale), body.Close())
	}

	r.r = body
	return nil
}

func (r *resumingReader) Close() error {
	if r.r == nil {
		return nil
	}
	err := r.r.Close()
	r.r = nil
	return err
}
