package train

import (
	"context"
	"time"

	"carillon/internal/wait"
	"carillon/train/roster"
)

// A joining node that cannot catch up while the members train asks them to pause. The leader grants the pause with
// a new roster, and rank 0 carries it out by delaying its next step
// (cluster/PROTOCOL.md#the-members-pause-once).

const (
	// A node asks for a pause if it expects fetching the state to take longer than maxFetchTime. It first measures
	// the transfer for minFetchTime.
	minFetchTime = 30 * time.Second
	maxFetchTime = 4 * time.Minute
	// idlePause is how long a pause continues after the joining node's last request for data. It gives that node
	// time to verify the hash of the state that it has fetched.
	idlePause = 15 * time.Second
)

// transfer measures the data that a node has received since it began to fetch the state.
type transfer struct {
	elapsed  time.Duration
	received int64 // bytes of the state, and of the gradient sums of the steps that ran meanwhile
	state    int64 // bytes of the state alone
}

// timeFor estimates how long the given number of bytes would take if the link carried nothing else. The result
// is clamped to between a second and a day.
func (t transfer) timeFor(bytes int64) time.Duration {
	estimate := float64(t.elapsed) * float64(bytes) / float64(max(1, t.received))
	return max(time.Second, time.Duration(min(estimate, float64(24*time.Hour))))
}

// neededPause returns how long the members would have to pause to send the missing bytes of the state. It returns
// 0, for no pause, if the transfer will finish soon anyway.
//
// A pause helps by freeing the link from gradient sums, but it idles all members. The result is therefore also 0
// unless gradient sums make up most of the traffic, so that a pause at least halves the remaining time.
func (t transfer) neededPause(missing int64) time.Duration {
	if missing == 0 || t.elapsed < minFetchTime {
		return 0
	}

	done := float64(t.state) / float64(t.state+missing)
	isLate := done < t.elapsed.Seconds()/maxFetchTime.Seconds()
	mostlySums := 2*t.state < t.received
	if !isLate || !mostlySums {
		return 0
	}
	return t.timeFor(missing)
}

// pauseForJoiner delays rank 0's first step on r, and thereby pauses all members. The pause ends when the next
// planned roster is ready, when the joiner has stopped fetching, or after r.PauseLimit. Rank 0 decides this itself,
// so the pause ends even if there is no leader.
func (t *Trainer) pauseForJoiner(ctx context.Context, r roster.Roster) error {
	defer t.activity.Begin("pausing for "+r.LastPause.For.Name(), 0, 0)()

	began := time.Now()
	for ctx.Err() == nil {
		changed := t.changes.next()
		_, planIsReady := t.membership.plan()
		paused := time.Since(began)
		isIdle := min(paused, time.Since(t.server.lastJoinerRequest())) >= idlePause

		if planIsReady || isIdle || paused >= r.PauseLimit {
			t.cfg.Log.Info("paused for a joining node", "for", r.LastPause.For, "seconds", paused.Seconds())
			return nil
		}

		// A checkpoint is committed only after all members have run their test batch, so do not put that off.
		if err := t.health.testIfDue(); err != nil {
			return err
		}

		t.liveness.work.Add(1) // The other members must not mistake the pause for a hang.
		wait.Sleep(ctx, time.Second, changed)
	}
	return context.Cause(ctx)
}
