package train

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"carillon/internal/testtool"
	"carillon/internal/wait"
	"carillon/train/roster"
)

// distantLinks answer each request for a sum over a link with a rate and a latency.
type distantLinks struct {
	Links
	sum       []byte
	chunkTime time.Duration // transmission time of one chunk
	roundTrip time.Duration

	mu      sync.Mutex
	free    time.Time     // when the link has sent all answers so far
	longest time.Duration // longest time that an answer has waited for the link
}

func (l *distantLinks) Request(ctx context.Context, _ roster.Member, _ string, payload []byte) ([]byte, error) {
	var request sumRequest
	if err := json.Unmarshal(payload, &request); err != nil {
		return nil, err
	}

	l.transfer(ctx)
	return encodeAnswer(proof{step: request.Step}, l.sum, request.Off), nil
}

// transfer takes the time of one chunk.
func (l *distantLinks) transfer(ctx context.Context) {
	l.mu.Lock()
	queued := max(0, time.Until(l.free))
	l.free = time.Now().Add(queued + l.chunkTime)
	l.longest = max(l.longest, queued)
	l.mu.Unlock()

	wait.Sleep(ctx, queued+l.chunkTime+l.roundTrip, nil)
}

// In a transfer of 4 GB, the window fills a link of any latency, and builds no long queue on a slow one.
func TestWindowFillsTheLink(t *testing.T) {
	const chunks = 8000
	const at10Gbit = 456 * time.Microsecond

	for _, link := range []*distantLinks{
		{chunkTime: at10Gbit, roundTrip: time.Millisecond},
		{chunkTime: at10Gbit, roundTrip: 20 * time.Millisecond},
		{chunkTime: at10Gbit, roundTrip: 80 * time.Millisecond},
		{chunkTime: 100 * at10Gbit, roundTrip: time.Millisecond},
	} {
		testtool.Bubble(t, func(t *testing.T) {
			var window requestWindow
			var requested atomic.Int64

			began := time.Now()
			window.run(func(int, bool) bool {
				if requested.Add(1) > chunks {
					return false
				}
				link.transfer(t.Context())
				return true
			})

			busy := float64(chunks*link.chunkTime) / float64(time.Since(began))
			t.Logf("round trip %v: the link is %.0f %% busy, the longest queue takes %v", link.roundTrip, 100*busy, link.longest)
			if busy < 0.85 || link.longest > 500*time.Millisecond {
				t.Error("want at least 85 %, and at most half a second")
			}
		})
	}
}

func TestNextSumIsFetchedWhileOneIsApplied(t *testing.T) {
	testtool.Bubble(t, func(t *testing.T) {
		link := &distantLinks{sum: bytes.Repeat([]byte("sum"), chunkSize/2), chunkTime: time.Second} // two chunks
		f := catchUpAlone(t).fetcher
		f.links = link

		began := time.Now()
		var steps []uint64
		err := f.eachSum(t.Context(), []roster.Member{{ID: "n2"}}, 3, 6, func(sum fetchedSum) error {
			if !bytes.Equal(sum.canonical, link.sum) {
				t.Errorf("the sum of step %d is damaged", sum.at.step)
			}
			steps = append(steps, sum.at.step)
			wait.Sleep(t.Context(), 2*time.Second, nil)
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}

		if took := time.Since(began); took != 10*time.Second || !slices.Equal(steps, []uint64{3, 4, 5, 6}) {
			t.Errorf("the sums %v took %v, want 3 to 6 in 10 s", steps, took)
		}
	})
}
