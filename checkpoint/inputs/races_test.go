package inputs

import (
	"context"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"carillon/internal/testtool"
	"carillon/objstore"
	"carillon/objstore/storetest"
)

// interrupted is a store that calls event before one of its calls.
type interrupted struct {
	objstore.Store
	calls int // number of calls left before the event; negative after it
	event func()
}

func (s *interrupted) count() {
	s.calls--
	if s.calls == -1 {
		s.event()
	}
}

func (s *interrupted) PutIfAbsent(ctx context.Context, key string, r io.Reader, size int64) error {
	s.count()
	return s.Store.PutIfAbsent(ctx, key, r, size)
}

func (s *interrupted) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, objstore.Info, error) {
	s.count()
	return s.Store.Get(ctx, key, off, n)
}

func (s *interrupted) List(ctx context.Context, prefix string, fn func(string) error) error {
	s.count()
	return s.Store.List(ctx, prefix, fn)
}

func (s *interrupted) Remove(ctx context.Context, key string) error {
	s.count()
	return s.Store.Remove(ctx, key)
}

// atEachCall runs first once for each call that it makes to the store. Before that call, second runs
// until it ends or waits. In the end the job must have all its inputs.
func atEachCall(t *testing.T, first, second func(*testing.T, testJob)) {
	for call, reached := 0, true; reached && !t.Failed(); call++ {
		testtool.Bubble(t, func(t *testing.T) {
			var other sync.WaitGroup
			j := withUnusedInputs(t)
			store := &interrupted{Store: j.Store, calls: call, event: func() {
				other.Go(func() { second(t, j) })
				synctest.Wait()
			}}

			first(t, newJob(store, j.Job))
			other.Wait()

			reached = store.calls < 0
			if reached && !slices.Equal(j.stored(t), j.all()) {
				t.Errorf("interrupted before call %d, the job has only %q", call, j.stored(t))
			}
		})
	}
}

func prune(t *testing.T, j testJob) {
	if _, err := Prune(t.Context(), j.Store, PruneOptions{}); err != nil {
		t.Error(err)
	}
}

func submit(t *testing.T, j testJob) {
	if err := j.submit(t); err != nil {
		t.Error(err)
	}
}

func TestASubmissionDuringAPruneKeepsItsInputs(t *testing.T) {
	atEachCall(t, prune, submit)
}

func TestAPruneDuringASubmissionLeavesItsInputs(t *testing.T) {
	atEachCall(t, submit, prune)
}

// The job's first manifest takes the place of its hold while Prune reads the store for the second time.
func TestAJobThatEndsDuringAPruneKeepsItsData(t *testing.T) {
	for submitAt := range 12 {
		for endAfter := range 8 {
			testtool.Bubble(t, func(t *testing.T) {
				var other sync.WaitGroup
				j := withUnusedInputs(t)

				end := make(chan struct{})
				endNow := sync.OnceFunc(func() {
					close(end)
					synctest.Wait()
				})
				live := func() {
					submit(t, j)
					<-end
					j.save(t, 5)
					_ = j.Release(t.Context())
				}

				submitting := &interrupted{Store: j.Store, calls: submitAt, event: func() {
					other.Go(live)
					synctest.Wait()
				}}
				ending := &interrupted{Store: submitting, calls: submitAt + 1 + endAfter, event: endNow}

				prune(t, newJob(ending, j.Job))
				endNow()
				other.Wait()

				if !slices.Contains(j.stored(t), j.data()[0]) {
					t.Errorf("submitted before call %d, and ended %d calls later, the job has lost its shard", submitAt, endAfter+1)
				}
			})
		}
	}
}

func TestAKilledPruneStopsOnlyJobsWithItsInputs(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		j := withUnusedInputs(t)
		if _, err := Prune(t.Context(), storetest.LosePowerAfter(4, j.Store), PruneOptions{}); err == nil {
			t.Fatal("Prune was not interrupted")
		}

		must(t, newJob(j.Store, "other").submit(t))
		if err := j.submit(t); err == nil || !strings.Contains(err.Error(), "unlock the store") {
			t.Errorf("%v; want the advice to unlock", err)
		}

		_, err := Prune(t.Context(), j.Store, PruneOptions{Unlock: true})
		must(t, err)
		must(t, j.submit(t))
	})
}
