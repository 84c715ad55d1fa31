package wire

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"carillon/internal/timeouts"
)

// A request that is still unanswered after minHedgeDelay also goes to the other coordinators. That is repeated at growing
// intervals, of up to maxHedgeDelay.
const (
	minHedgeDelay = timeouts.Network / 40
	maxHedgeDelay = timeouts.Network / 10
)

// LeaderHint remembers which coordinator has last answered as the leader. The zero value is ready to use.
type LeaderHint struct{ index atomic.Int64 }

// AskLeader returns the leader's answer to a request. ask sends the request to one of n coordinators, and must fail unless that one
// leads. It is called concurrently, and its context ends when AskLeader returns.
//
// The requests are hedged (Dean and Barroso, 2013, "The Tail at Scale"). The last known leader is asked first. If it fails or is
// slow, the others are asked too, but its answer still counts. So a silent coordinator delays a request only briefly, and a slow link
// loses none.
//
// The error is a handler's *RemoteError, or else ErrNoLeader once every coordinator has failed or ctx has ended.
func AskLeader[T any](ctx context.Context, hint *LeaderHint, n int, ask func(ctx context.Context, i int) (T, error)) (none T, _ error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	type result struct {
		from   int
		answer T
		err    error
	}
	results := make(chan result, n)
	isPending := make([]bool, n)
	errs := make([]error, n)

	start := func(i int) {
		isPending[i] = true
		go func() {
			answer, err := ask(ctx, i)
			results <- result{from: i, answer: answer, err: err}
		}()
	}
	start(int(hint.index.Load()))

	delay := minHedgeDelay
	hedge := time.NewTimer(delay)
	defer hedge.Stop()

	for slices.Contains(errs, nil) {
		asksAgain := false

		select {
		case r := <-results:
			if r.err == nil || IsRemote(r.err) {
				hint.index.Store(int64(r.from))
				return r.answer, r.err
			}
			isPending[r.from] = false
			errs[r.from] = r.err

		case <-hedge.C:
			asksAgain = true // One of those that have failed may have been elected since.
			delay = min(2*delay, maxHedgeDelay)
			hedge.Reset(delay)
		}

		for i := range n {
			if !isPending[i] && (errs[i] == nil || asksAgain) {
				start(i)
			}
		}
	}
	return none, withCause(ctx, fmt.Errorf("%w (%w)", ErrNoLeader, errorList(errs)))
}
