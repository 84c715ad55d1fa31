package train

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"carillon/internal/timeouts"
	"carillon/internal/wait"
	"carillon/job"
	"carillon/train/roster"
)

// retryDelay is how long a node waits after errTooSlow before it fetches the state again.
const retryDelay = time.Minute

// errTooSlow says that the state changed faster than this node received it.
var errTooSlow = errors.New("the job changes its state faster than this machine receives it")

// Following is the report of a node that is not a member, but keeps up with the members' steps,
// so that it can join.
type Following struct {
	Roster          job.RosterNumber // roster that the node has (nearly) caught up with; zero if it is behind
	Unreachable     []job.NodeID     // members that do not answer the node
	UnreachableFrom []job.NodeID     // members that answer, but cannot connect to the node
	TooSlow         bool             // the job changes the state faster than the node receives it
	NeedsPause      time.Duration    // how long the members must pause for the node to catch up; 0 if they need not
}

// joiner keeps a node that is not yet a member up to date with the members' steps. Only the trainer's goroutine
// uses it.
type joiner struct {
	self       job.NodeID
	handshaker *handshaker
	catchUp    *catchUp
	replica    *replica
	saving     *saving
	membership *membership
	health     *health
	changes    *signal
	log        *slog.Logger

	reachability reachability
}

// follow keeps this node at the same step as the members of r, which train without it. It returns true when r is
// a planned roster that includes this node, and a member has switched to it. It returns false when another
// roster has replaced r.
func (j *joiner) follow(ctx context.Context, r roster.Roster) (started bool, _ error) {
	ctx, stop := j.whileFollowing(ctx, r)
	defer stop()

	j.reachability.reset(r, j.self)
	isConnected := false

	for ctx.Err() == nil {
		if j.superseded(r) {
			return false, nil
		}
		if err := j.health.testIfDue(); err != nil {
			return false, err
		}

		changed := j.changes.next()
		mine := j.handshaker.handshake(r.Number)
		if !isConnected {
			mine.DialBack = j.handshaker.links.Addr()
		}

		asked := time.Now()
		others := j.handshaker.exchange(ctx, r, mine)

		started, err := j.hasStarted(r, mine, others)
		if err != nil {
			return false, err
		}
		if started {
			return true, nil
		}

		var report Following
		report, isConnected = j.reachability.update(r, asked, others)
		if len(report.Unreachable)+len(report.UnreachableFrom) > 0 {
			// This node cannot join, so it fetches nothing.
			j.membership.setFollowing(report)
			wait.Sleep(ctx, timeouts.Keepalive, changed)
			continue
		}

		if err := j.followStep(ctx, r, mine, others, isConnected); isFatal(err) {
			return false, err
		}
		if j.replica.step() == mine.Step {
			wait.Sleep(ctx, handshakeInterval, changed)
		}
	}

	if cause := context.Cause(ctx); !errors.Is(cause, errSuperseded) {
		return false, cause
	}
	return false, nil
}

// whileFollowing returns a context that ends when this node's part in the job is over, or when a forced roster
// replaces r. A forced roster may mean that a member from which this node is fetching has died.
func (j *joiner) whileFollowing(ctx context.Context, r roster.Roster) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)

	var monitor sync.WaitGroup
	monitor.Go(func() {
		err := j.changes.await(ctx, func() bool {
			next, over := j.nextRoster()
			replaced := next.Kind == roster.Forced && next.Number != r.Number
			return over || replaced
		})
		if err == nil {
			cancel(errSuperseded)
		}
	})

	return ctx, func() {
		cancel(errDone)
		monitor.Wait()
		j.membership.setFollowing(Following{})
		j.catchUp.fetcher.needsPause.Store(0)
	}
}

// hasStarted reports whether r includes this node, and one of the other members has switched to r. It
// returns an error if this node can never train with them.
func (j *joiner) hasStarted(r roster.Roster, mine handshake, others []handshake) (started bool, _ error) {
	for _, h := range others {
		if h.Node == "" {
			continue
		}
		if err := checkCompatible(mine, h); err != nil {
			return false, fatal(err)
		}
		if r.Has(j.self) && h.Roster == r.Number {
			started = true
		}
	}

	return started, nil
}

// followStep catches up if other nodes are ahead, and sets the progress that the next heartbeats report to the
// leader. isConnected says that this node and all members are known to reach each other.
func (j *joiner) followStep(ctx context.Context, r roster.Roster, mine handshake, others []handshake, isConnected bool) error {
	newest, from := sources(r, others)
	isBehind := newest.Step > mine.Step || (newest.hasState() && !mine.hasState())

	var err error
	if isBehind {
		err = j.catchUp.withMembers(ctx, from, newest)
	}

	report := Following{TooSlow: errors.Is(err, errTooSlow)}
	isKeepingUp := err == nil && isConnected && !j.replica.state.isEmpty()
	if isKeepingUp {
		report.Roster = r.Number
	}
	j.membership.setFollowing(report)

	willRetry := err != nil && !isFatal(err) && ctx.Err() == nil && !errors.Is(err, errStopped)
	if willRetry {
		j.log.Warn("following the job to join it", job.LogAt, j.handshaker.at(r), "error", err)
	}

	if report.TooSlow {
		ctx, cancel := context.WithTimeout(ctx, retryDelay)
		defer cancel()

		// Retry early if a new roster arrives, because its members may pause to let this node catch up.
		_ = j.changes.await(ctx, func() bool { return j.superseded(r) })
	}
	return err
}

// sources returns the handshake with the highest step, and the members to fetch from, which are those at that step.
//
// Rank 0 is included even if it is one step behind. When the members pause for a joiner, rank 0 ends the pause once
// it gets no more requests from the joiner (see pauseForJoiner), so it must be among the sources.
func sources(r roster.Roster, others []handshake) (newest handshake, from []roster.Member) {
	newest, from = newestMembers(r, others)
	if len(from) > 0 && others[0].hasState() && others[0].Step+1 == newest.Step {
		from = slices.Insert(from, 1, r.Members[0])
	}
	return newest, from
}

// newestMembers returns the handshake with the highest step, and the members at that step.
func newestMembers(r roster.Roster, others []handshake) (newest handshake, at []roster.Member) {
	for i, h := range others {
		isBehind := len(at) > 0 && h.Step < newest.Step
		if !h.hasState() || isBehind {
			continue
		}

		if h.Step > newest.Step {
			at = nil
		}
		newest = h
		at = append(at, r.Members[i])
	}

	return newest, at
}

// superseded reports whether another roster has replaced r, or this node's part in the job is over.
func (j *joiner) superseded(r roster.Roster) bool {
	next, over := j.nextRoster()
	return over || next.Number != r.Number
}

func (j *joiner) nextRoster() (r roster.Roster, over bool) {
	return j.membership.next(j.saving.current().isComplete())
}
