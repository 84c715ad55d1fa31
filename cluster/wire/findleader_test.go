package wire

import (
	"context"
	"errors"
	"testing"
	"time"

	"carillon/internal/testtool"
	"carillon/internal/timeouts"
	"carillon/internal/wait"
)

func TestAskLeader(t *testing.T) {
	const never = time.Hour

	// A coordinator answers after its delay, and leads from a certain time on.
	type coordinator struct{ delay, leadsFrom time.Duration }
	follower := coordinator{leadsFrom: never}
	silent := coordinator{delay: timeouts.Network, leadsFrom: never}

	for name, tt := range map[string]struct {
		coordinators []coordinator
		leader       int // -1: none
		limit        time.Duration
	}{
		"the leader has changed":             {[]coordinator{follower, silent, {}}, 2, 0},
		"a late reply counts":                {[]coordinator{{delay: 9 * time.Second}, follower, follower}, 0, 9 * time.Second},
		"the old leader is silent":           {[]coordinator{silent, follower, {}}, 2, minHedgeDelay},
		"and its successor is elected later": {[]coordinator{silent, {leadsFrom: 4 * time.Second}, follower}, 1, 5 * time.Second},
		"nobody leads":                       {[]coordinator{follower, follower, follower}, -1, 0},
		"nobody answers":                     {[]coordinator{silent, silent, silent}, -1, timeouts.Network + minHedgeDelay},
	} {
		t.Run(name, func(t *testing.T) {
			testtool.Bubble(t, func(t *testing.T) {
				var hint LeaderHint
				began := time.Now()
				got, err := AskLeader(t.Context(), &hint, 3, func(ctx context.Context, i int) (int, error) {
					c := tt.coordinators[i]
					if !wait.Sleep(ctx, c.delay, nil) || time.Since(began) < c.leadsFrom {
						return i, ErrNotLeader
					}
					return i, nil
				})
				if errors.Is(err, ErrNoLeader) {
					got = -1
				}

				if took := time.Since(began); got != tt.leader || took > tt.limit {
					t.Errorf("coordinator %d after %v; want %d within %v", got, took, tt.leader, tt.limit)
				}
				if next := int(hint.index.Load()); next != max(0, tt.leader) {
					t.Errorf("the next request goes to coordinator %d first", next)
				}
			})
		})
	}
}
