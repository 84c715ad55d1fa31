package objstore_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"carillon/internal/testtool"
	"carillon/objstore"
	"carillon/objstore/storetest"
)

// flakyStore fails its next calls with ErrTemporary.
type flakyStore struct {
	objstore.Store
	failures  int  // number of calls to fail
	loseReply bool // the failing calls take effect
}

func (s *flakyStore) call(do func() error) error {
	if s.failures == 0 {
		return do()
	}

	s.failures--
	if s.loseReply {
		_ = do()
	}
	return fmt.Errorf("connection lost: %w", objstore.ErrTemporary)
}

func (s *flakyStore) PutIfAbsent(ctx context.Context, key string, r io.Reader, size int64) error {
	return s.call(func() error { return s.Store.PutIfAbsent(ctx, key, r, size) })
}

func (s *flakyStore) CompareAndSwap(ctx context.Context, key, old string, value []byte) (tag string, err error) {
	err = s.call(func() error {
		tag, err = s.Store.CompareAndSwap(ctx, key, old, value)
		return err
	})
	return tag, err
}

func (s *flakyStore) Remove(ctx context.Context, key string) error {
	return s.call(func() error { return s.Store.Remove(ctx, key) })
}

func (s *flakyStore) List(ctx context.Context, prefix string, fn func(string) error) error {
	if s.failures == 0 {
		return s.Store.List(ctx, prefix, fn)
	}

	s.failures--
	cut := errors.New("cut")
	n := 0
	err := s.Store.List(ctx, prefix, func(key string) error {
		n++
		if n > 1 {
			return cut
		}
		return fn(key)
	})

	if errors.Is(err, cut) {
		err = fmt.Errorf("connection lost: %w", objstore.ErrTemporary)
	}
	return err
}

// Get returns readers that end too early.
func (s *flakyStore) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, objstore.Info, error) {
	r, info, err := s.Store.Get(ctx, key, off, n)
	if s.failures > 0 && err == nil {
		s.failures--
		r = io.NopCloser(io.LimitReader(r, 3))
	}
	return r, info, err
}

func TestRetryHandlesLostRequestsAndReplies(t *testing.T) {
	for _, loseReply := range []bool{false, true} {
		testtool.Bubble(t, func(t *testing.T) {
			ctx := t.Context()
			flaky := &flakyStore{Store: &objstore.Mem{}, loseReply: loseReply}
			s := objstore.Retry(flaky, time.Minute)

			withFailures := func(what string, n int, do func() error) {
				flaky.failures = n
				if err := do(); err != nil || flaky.failures != 0 {
					t.Errorf("loseReply=%v: %s: %v, %d failures left", loseReply, what, err, flaky.failures)
				}
			}

			withFailures("put", 3, func() error {
				err := s.PutIfAbsent(ctx, "a/x", strings.NewReader("0123456789"), 10)
				if loseReply && errors.Is(err, objstore.ErrExist) {
					return nil // callers treat this as success: keys are derived from the content
				}
				return err
			})

			var tag string
			withFailures("create by swap", 3, func() (err error) {
				tag, err = s.CompareAndSwap(ctx, "a/HEAD", "", []byte("one"))
				return err
			})
			withFailures("swap", 3, func() (err error) {
				_, err = s.CompareAndSwap(ctx, "a/HEAD", tag, []byte("two"))
				return err
			})

			withFailures("get", 3, func() error {
				b, _, err := objstore.ReadAll(ctx, s, "a/x")
				if string(b) != "0123456789" {
					t.Errorf("get %q", b)
				}
				return err
			})

			withFailures("list", 1, func() error {
				var got []string
				err := s.List(ctx, "a/", func(key string) error {
					got = append(got, key)
					return nil
				})
				if !slices.Equal(got, []string{"a/HEAD", "a/x"}) {
					t.Errorf("listed %q", got)
				}
				return err
			})

			withFailures("remove", 3, func() error { return s.Remove(ctx, "a/x") })
			if _, err := s.CompareAndSwap(ctx, "a/HEAD", tag, []byte("three")); !errors.Is(err, objstore.ErrStale) {
				t.Errorf("a stale swap: %v", err)
			}
		})
	}
}

func TestRetryDoesNotClaimTheSwapOfAnotherProcess(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		mem := &objstore.Mem{}
		flaky := &flakyStore{Store: mem, failures: 1}
		if _, err := mem.CompareAndSwap(t.Context(), "HEAD", "", []byte("another's")); err != nil {
			t.Fatal(err)
		}

		_, err := objstore.Retry(flaky, time.Minute).CompareAndSwap(t.Context(), "HEAD", "", []byte("mine"))
		if !errors.Is(err, objstore.ErrStale) {
			t.Errorf("%v, want ErrStale", err)
		}
	})
}

func TestRetryReturnsTheCallbacksErrorOfList(t *testing.T) {
	mem := &objstore.Mem{}
	for _, key := range []string{"a", "b"} {
		if err := mem.PutIfAbsent(t.Context(), key, bytes.NewReader(nil), 0); err != nil {
			t.Fatal(err)
		}
	}

	calls := 0
	err := objstore.Retry(mem, time.Minute).List(t.Context(), "", func(string) error {
		calls++
		return objstore.ErrTemporary
	})
	if !errors.Is(err, objstore.ErrTemporary) || calls != 1 {
		t.Errorf("%v after %d calls, want the callback's error after 1", err, calls)
	}
}

func TestRetryGivesUp(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		s := objstore.Retry(&flakyStore{Store: &objstore.Mem{}, failures: 1 << 30}, time.Minute)
		start := time.Now()
		err := s.Remove(t.Context(), "x")
		if took := time.Since(start); !errors.Is(err, objstore.ErrTemporary) || !strings.Contains(err.Error(), "tried") ||
			took > time.Minute+10*time.Second || took < time.Minute {
			t.Errorf("after %v: %v", took, err)
		}

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := s.Remove(ctx, "x"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("with an expired context: %v", err)
		}
	})
}

func TestRetryReadsARangeOverManyGets(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		mem := &objstore.Mem{}
		value := strings.Repeat("0123456789", 10)
		if err := mem.PutIfAbsent(t.Context(), "x", strings.NewReader(value), 100); err != nil {
			t.Fatal(err)
		}

		s := objstore.Retry(&flakyStore{Store: mem, failures: 7}, time.Minute)
		r, info, err := s.Get(t.Context(), "x", 10, 50)
		if err != nil || info.Size != 100 {
			t.Fatal(info, err)
		}

		b, err := io.ReadAll(r)
		if err != nil || string(b) != value[10:60] {
			t.Errorf("%q, %v", b, err)
		}
		if err := r.Close(); err != nil {
			t.Error(err)
		}
	})
}

func TestWrappersAreStores(t *testing.T) {
	for name, wrap := range map[string]func(objstore.Store) objstore.Store{
		"Retry":            func(s objstore.Store) objstore.Store { return objstore.Retry(s, time.Minute) },
		"LimitConcurrency": func(s objstore.Store) objstore.Store { return objstore.LimitConcurrency(2, s) },
	} {
		t.Run(name, func(t *testing.T) {
			storetest.Run(t, func(*testing.T) objstore.Store { return wrap(&objstore.Mem{}) })
		})
	}
}

func TestLimitConcurrencyBoundsTheCalls(t *testing.T) {
	ctx := t.Context()
	mem := &objstore.Mem{}
	if err := mem.PutIfAbsent(ctx, "x", bytes.NewReader(nil), 0); err != nil {
		t.Fatal(err)
	}

	s := objstore.LimitConcurrency(1, mem)
	r, _, err := s.Get(ctx, "x", 0, -1)
	if err != nil {
		t.Fatal(err)
	}

	// The open reader holds the only slot, so a second call waits until its deadline.
	short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()
	if err := s.Remove(short, "x"); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a second call while a reader is open: %v", err)
	}

	r.Close()
	r.Close() // Closing twice must not release a second slot.
	if err := s.Remove(ctx, "x"); err != nil {
		t.Error(err)
	}
}
