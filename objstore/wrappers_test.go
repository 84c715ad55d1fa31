package objstore_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"carillon/internal/testtool"
	"carillon/objstore"
	"carillon/objstore/storetest"
)

func TestRateLimitAndInstrumentMakeStores(t *testing.T) {
	for name, wrap := range map[string]func(objstore.Store) objstore.Store{
		"RateLimit": func(s objstore.Store) objstore.Store { return objstore.RateLimit(1e6, s) },
		"Instrument": func(s objstore.Store) objstore.Store {
			return objstore.Instrument(s, func(string, string, time.Duration, int64) {})
		},
	} {
		t.Run(name, func(t *testing.T) {
			storetest.Run(t, func(*testing.T) objstore.Store { return wrap(&objstore.Mem{}) })
		})
	}
}

func TestRateLimitWaits(t *testing.T) { testtool.Bubble(t, testRateLimitWaits) }

func testRateLimitWaits(t *testing.T) {
	s := objstore.RateLimit(1, &objstore.Mem{})
	put := func(ctx context.Context, key string) error {
		return s.PutIfAbsent(ctx, key, strings.NewReader("x"), 1)
	}

	if err := put(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := put(ctx, "b"); err == nil || errors.Is(err, objstore.ErrExist) {
		t.Errorf("second call within a second: %v, want an error, because the wait exceeds the context's deadline", err)
	}
	if _, _, err := s.Get(t.Context(), "b", 0, -1); !errors.Is(err, objstore.ErrNotExist) {
		t.Errorf("the store got the second call: %v, want ErrNotExist", err)
	}
}

func TestInstrumentReportsEachCall(t *testing.T) {
	var mu sync.Mutex
	var calls []string
	s := objstore.Instrument(&objstore.Mem{}, func(call, outcome string, took time.Duration, bytes int64) {
		mu.Lock()
		defer mu.Unlock()
		calls = append(calls, fmt.Sprint(call, " ", outcome, " ", bytes))
	})

	ctx := t.Context()
	_ = s.PutIfAbsent(ctx, "a", strings.NewReader("four"), 4)
	_ = s.PutIfAbsent(ctx, "a", strings.NewReader("four"), 4)

	r, _, err := s.Get(ctx, "a", 1, 2)
	if err != nil {
		t.Fatal(err)
	}
	_, _ = io.ReadAll(r)
	r.Close()

	_, _, _ = s.Get(ctx, "b", 0, -1)
	_, _ = s.CompareAndSwap(ctx, "h", "", []byte("v"))
	_, _ = s.CompareAndSwap(ctx, "h", "stale", []byte("v"))
	_ = s.List(ctx, "", func(string) error { return nil })
	_ = s.Remove(ctx, "a")

	want := []string{"put ok 4", "put refused 4", "get ok 2", "get refused 0", "swap ok 1", "swap refused 1", "list ok 0", "remove ok 0"}
	if !slices.Equal(calls, want) {
		t.Errorf("reported %q, want %q", calls, want)
	}
}
