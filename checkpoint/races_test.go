package checkpoint

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"

	"carillon/internal/testtool"
	"carillon/objstore"
)

var rounds = flag.Int("rounds", 60, "how often two leaders race, on each store")

// Two leaders save at the same time, many times. One wins each time, HEAD never goes back,
// and it names a complete checkpoint.
func TestTwoLeadersRaceForHead(t *testing.T) {
	onEveryStore(t, func(t *testing.T, empty func() objstore.Store) {
		store := empty()
		for n := range uint64(*rounds) {
			var wg sync.WaitGroup
			var heads [2]Head
			var errs [2]error
			for leader := range 2 { // Each leader has a new term.
				wg.Go(func() {
					heads[leader], errs[leader] = save(t.Context(), store, term(1+2*n+uint64(leader)), newCheckpoint(0, 10*(1+n)))
				})
			}
			wg.Wait()

			h, _, err := ReadHead(t.Context(), store, id)
			if err != nil || h.Step != 10*(1+n) {
				t.Fatalf("round %d: HEAD is at %v (%v)", n, h, err)
			}

			won := 0
			for leader := range 2 {
				switch {
				case errs[leader] == nil && heads[leader] == h:
					won++
				case errs[leader] == nil || !errors.Is(errs[leader], ErrDeposed):
					t.Fatalf("round %d: leader %d: %v, %v", n, leader, heads[leader], errs[leader])
				}
			}
			if won == 0 {
				t.Fatalf("round %d: no leader won: %v", n, errs)
			}
		}

		if _, err := Check(t.Context(), store, id); err != nil {
			t.Error(err)
		}
		wantLatest(t, store, uint64(10**rounds))
	})
}

// stopping pauses its caller before call number left, as SIGSTOP would, and runs the function meanwhile.
type stopping struct {
	objstore.Store
	mu        sync.Mutex
	left      int
	meanwhile func()
}

func (s *stopping) call() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.left--
	if s.left == 0 {
		s.meanwhile()
	}
}

func (s *stopping) PutIfAbsent(ctx context.Context, key string, r io.Reader, size int64) error {
	s.call()
	return s.Store.PutIfAbsent(ctx, key, r, size)
}

func (s *stopping) CompareAndSwap(ctx context.Context, key, old string, value []byte) (string, error) {
	s.call()
	return s.Store.CompareAndSwap(ctx, key, old, value)
}

func (s *stopping) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, objstore.Info, error) {
	s.call()
	return s.Store.Get(ctx, key, off, n)
}

// A leader is paused at any call of its commit, until its successor has committed. It gets
// ErrDeposed, and HEAD does not change.
func TestAPausedLeaderIsDeposed(t *testing.T) {
	onEveryStore(t, func(t *testing.T, empty func() objstore.Store) {
		for call := 1; ; call++ {
			store := empty()
			mustSave(t, store, term(1), newCheckpoint(0, 10))

			s := &stopping{Store: store, left: call, meanwhile: func() { mustSave(t, store, term(2), newCheckpoint(0, 30)) }}
			_, err := save(t.Context(), s, term(1), newCheckpoint(0, 20))
			if s.left > 0 {
				return // the commit needs fewer calls: every one was tested
			}

			if !errors.Is(err, ErrDeposed) {
				t.Fatalf("paused before call %d: %v, want ErrDeposed", call, err)
			}
			wantLatest(t, store, 30)
			if h, _, err := ReadHead(t.Context(), store, id); err != nil || h.Term != 2 {
				t.Fatalf("paused before call %d: HEAD is at %v (%v)", call, h, err)
			}
		}
	})
}

// HEAD is removed at any call of a commit. Some stores then refuse the swap, and others create the object. The result is the same.
func TestHeadIsRemovedDuringACommit(t *testing.T) {
	onEveryStore(t, func(t *testing.T, empty func() objstore.Store) {
		for call := 1; ; call++ {
			store := empty()
			mustSave(t, store, term(1), newCheckpoint(0, 10))

			s := &stopping{Store: store, left: call, meanwhile: func() {
				if err := store.Remove(t.Context(), HeadKey(id)); err != nil {
					t.Error(err)
				}
			}}
			if _, err := save(t.Context(), s, term(1), newCheckpoint(0, 20)); err != nil {
				t.Fatalf("removed before call %d: %v", call, err)
			}
			wantLatest(t, store, 20)

			if s.left > 0 {
				return // every call was tested
			}
		}
	})
}

// Many checkpoints are saved while other goroutines prune and read. A reader always gets a complete
// one, which is not older than the one before.
func TestSavingPruningAndReadingAtOnce(t *testing.T) {
	testtool.Long(t)
	const saves, last = 80, 3
	onEveryStore(t, func(t *testing.T, empty func() objstore.Store) {
		store := empty()
		mustSave(t, store, term(1), newCheckpoint(0, 1))

		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { pruneUntil(ctx, t, store, KeepPolicy{Last: last, Every: 20}) })
		wg.Go(func() { readUntil(ctx, t, store) })

		for step := uint64(2); step <= saves; step++ {
			if _, err := save(ctx, store, term(1), newCheckpoint(0, step)); err != nil {
				t.Error(err)
			}
		}
		cancel()
		wg.Wait()

		if err := Prune(t.Context(), store, id, KeepPolicy{Last: last, Every: 20}, func([]string) error { return nil }); err != nil {
			t.Fatal(err)
		}
		report, err := Check(t.Context(), store, id)
		if err != nil {
			t.Fatal(err)
		}

		var steps []uint64
		for _, c := range report.Checkpoints {
			steps = append(steps, c.Step)
		}
		if want := []uint64{20, 40, 60, 78, 79, 80}; !slices.Equal(steps, want) || len(report.Orphans) > 0 {
			t.Errorf("%v are left (want %v), and %d orphans", steps, want, len(report.Orphans))
		}
	})
}

func pruneUntil(ctx context.Context, t *testing.T, store objstore.Store, keep KeepPolicy) {
	for ctx.Err() == nil {
		if err := Prune(ctx, store, id, keep, func([]string) error { return nil }); err != nil && ctx.Err() == nil {
			t.Error(err)
		}
	}
}

func readUntil(ctx context.Context, t *testing.T, store objstore.Store) {
	for last := uint64(0); ctx.Err() == nil; {
		m, state, err := loadState(ctx, store, id)
		switch {
		case ctx.Err() != nil:
		case err != nil:
			t.Error(err)
			return
		case m.Step < last || string(state) != fmt.Sprintf("state 0 %d;", m.Step):
			t.Errorf("after step %d a reader got step %d and %q", last, m.Step, state)
		}
		last = m.Step
	}
}

// mistagged changes the tags of objects, as some proxies that compress them do.
type mistagged struct{ objstore.Store }

func (m mistagged) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, objstore.Info, error) {
	r, info, err := m.Store.Get(ctx, key, off, n)
	info.ETag = "W/" + info.ETag
	return r, info, err
}

func TestWrongTagsAreAnError(t *testing.T) {
	store := &objstore.Mem{}
	mustSave(t, store, term(1), newCheckpoint(0, 10))
	if _, err := save(t.Context(), mistagged{store}, term(1), newCheckpoint(0, 20)); err == nil ||
		!strings.Contains(err.Error(), "changes ETags") {
		t.Errorf("%v, want an error about tags", err)
	}
	wantLatest(t, store, 10)
}

// A leader is paused at any call of its claim, until its successor has claimed HEAD for the
// same ledger. HEAD then stays as the successor knows it.
func TestALedgerClaimsOnce(t *testing.T) {
	for call := 1; ; call++ {
		store := &objstore.Mem{}
		mustSave(t, store, term(7), newCheckpoint(0, 10))

		var successor Head
		s := &stopping{Store: store, left: call, meanwhile: func() {
			var err error
			if successor, err = Claim(t.Context(), store, id, Head{Ledger: "a", Term: 2}); err != nil {
				t.Error(err)
			}
		}}
		_, err := Claim(t.Context(), s, id, Head{Ledger: "a", Term: 1})
		if s.left > 0 {
			return // every call was tested
		}

		if h := mustHead(t, store); !errors.Is(err, ErrDeposed) || h != successor || h.Incarnation != 2 || h.Step != 10 {
			t.Errorf("paused before call %d: %v; HEAD is at %v, want %v", call, err, h, successor)
		}
	}
}
