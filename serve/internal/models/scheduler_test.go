package models

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"

	"carillon/internal/timeslice"
)

// Requests that follow a batch make room for others. When they go on, such as with their next choice, the limit holds again.
func TestOnlyFollowersExceedTheRequestsInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const requests = 3 * maxInFlight
		s := scheduler{device: make(chan struct{}, 1), clients: map[string]*client{}}
		batchEnds, answerEnds := make(chan struct{}), make(chan struct{})

		var all sync.WaitGroup
		var following, alone int
		compute := func(ctx context.Context) error {
			following++
			timeslice.Follow(ctx, func() { <-batchEnds })
			if err := timeslice.Reserve(ctx); err != nil {
				return err
			}

			alone++
			timeslice.Block(ctx, func() { <-answerEnds })
			return nil
		}

		for range requests {
			all.Go(func() {
				err := s.run(t.Context(), "client", func(own *turn) error { return compute(timeslice.With(t.Context(), own)) })
				if err != nil {
					t.Error(err)
				}
			})
		}

		synctest.Wait()
		if following != requests {
			t.Errorf("%d requests follow, want all %d", following, requests)
		}

		close(batchEnds)
		synctest.Wait()
		if alone != maxInFlight {
			t.Errorf("%d requests hold memory of their own, want %d", alone, maxInFlight)
		}

		close(answerEnds)
		all.Wait()
		if alone != requests || len(s.clients) != 0 {
			t.Errorf("%d of %d requests have ended, and %d clients are left", alone, requests, len(s.clients))
		}
	})
}
