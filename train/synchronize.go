package train

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"carillon/allreduce"
	"carillon/job"
	"carillon/train/roster"
)

// The requests between trainers.
const (
	verbHello = "hello"
	verbSum   = "sum"
	verbState = "state"
	verbPing  = "ping"
)

const (
	// stallTimeout is how long the members may make no progress towards the same state. There
	// is no limit for all of it, because a large state takes long on a slow network. A dead member
	// is noticed earlier, by its missing heartbeats.
	stallTimeout = time.Minute
	// requestTimeout is for one request to one member.
	requestTimeout = 5 * time.Second
	// helloInterval is the time between two rounds of hellos. News ends it early.
	helloInterval = 20 * time.Millisecond
)

// synchronize exchanges hellos on r, and catches up, until all members have the same step
// and digest.
func (t *Trainer) synchronize(ctx context.Context, r roster.Roster) error {
	ctx, cancel := t.liveness.untilStalled(ctx, stallTimeout)
	defer cancel()

	var before []Hello
	for {
		changed := t.changes.next()
		mine := t.greeter.hello(r.Number)
		others, _ := t.greeter.exchange(ctx, r, requestTimeout)
		if cause := context.Cause(ctx); errors.Is(cause, allreduce.ErrStalled) {
			return blameStall(mine, r, before) // the last hellos that could be answered
		} else if cause != nil {
			return cause
		}
		if !slices.Equal(others, before) {
			t.liveness.news.Add(1)
			before = others
		}

		next, err := nextSyncAction(mine, r.Rank(t.cfg.Self), others)
		if err != nil {
			return fatal(err)
		}

		more := false
		switch next {
		case syncProceed:
			if t.membership.beginTraining() {
				t.greeter.adopt(others)
				return nil
			}
		case syncPrepare:
			more, err = t.prepare(ctx, r)
		case syncCatchUp:
			err = t.catchUp.withWaitingMembers(ctx, r, sayingHelloOn(r.Number, others))
		case syncRestore:
			err = t.catchUp.restore(ctx, newestSaved(t.greeter.hello(r.Number), others))
		}
		if isFatal(err) {
			return err
		}
		if err != nil && ctx.Err() == nil {
			t.cfg.Log.Warn("catching up", job.LogAt, t.greeter.at(r), "error", err)
		}

		idle := err != nil || next == syncWait || (next == syncPrepare && !more)
		if idle {
			sleep(ctx, helloInterval, changed)
		}
	}
}

// prepare computes some more lanes of the next step, while other members catch up. It reports whether there were any.
func (t *Trainer) prepare(ctx context.Context, r roster.Roster) (more bool, err error) {
	if r.Waits || t.saving.finished() {
		return false, nil
	}
	if err := t.upload(); err != nil {
		return false, err
	}

	more, err = t.engine.Begin(t.replica.step(), r.Members[r.Rank(t.cfg.Self)].Lanes).Prepare(ctx)
	return more, engineError(err)
}

// blameStall returns an error that suspects the members that are missing or behind.
func blameStall(mine Hello, r roster.Roster, others []Hello) error {
	errs := []error{fmt.Errorf("hello on roster %v: %w for %v", r.Number, allreduce.ErrStalled, stallTimeout)}
	newest, _ := newestMembers(r, sayingHelloOn(r.Number, others))
	for rank, h := range others {
		if id := r.Members[rank].ID; id != mine.Node && (h.Roster != r.Number || !h.hasState() || h.Step < max(mine.Step, newest.Step)) {
			errs = append(errs, &allreduce.PeerError{Rank: rank, ID: id, Err: allreduce.ErrStalled})
		}
	}
	return errors.Join(errs...)
}

// sayingHelloOn returns the hellos, without those on other rosters.
func sayingHelloOn(n job.RosterNumber, hellos []Hello) []Hello {
	out := slices.Clone(hellos)
	for i, h := range out {
		if h.Roster != n {
			out[i] = Hello{}
		}
	}
	return out
}

// syncAction is what a node does after a round of hellos.
type syncAction uint8

const (
	syncWait    syncAction = iota // for more hellos
	syncPrepare                   // compute lanes of the next step, until others have caught up
	syncCatchUp                   // fetch sums, or the state, from the members with the highest step
	syncRestore                   // load the newest checkpoint, because all members are behind it, or this node has no state
	syncProceed                   // train: all members have the same state
)

// nextSyncAction returns what to do after a round of hellos. others has one element per rank: the
// zero Hello for a member that has not answered; the element of this node (rank self) is
// ignored. It returns an error if waiting cannot help, for example if two members have
// different digests at the same step.
//
// The highest step wins, and a node that is behind catches up and says hello again
// (cluster/PROTOCOL.md#v3-say-hello-again).
func nextSyncAction(mine Hello, self int, others []Hello) (syncAction, error) {
	lowest := mine.Step
	highest := mine.Step
	saved := newestSaved(mine, others)
	var missing, empty bool
	for i, h := range others {
		if i == self {
			continue
		}
		if h.Node == "" || h.Roster != mine.Roster {
			missing = true
			continue
		}
		if err := checkCompatible(mine, h); err != nil {
			return 0, err
		}
		lowest = min(lowest, h.Step)
		highest = max(highest, h.Step)
		empty = empty || !h.hasState()
	}
	switch {
	case highest > mine.Step && highest >= saved:
		return syncCatchUp, nil
	case missing:
		return syncWait, nil
	case saved > mine.Step || !mine.hasState():
		return syncRestore, nil
	case lowest < mine.Step || empty:
		return syncPrepare, nil
	}
	return syncProceed, nil
}

// newestSaved returns the step of the newest checkpoint that any member knows of.
func newestSaved(mine Hello, others []Hello) uint64 {
	for _, h := range others {
		mine.Saved = max(mine.Saved, h.Saved)
	}
	return mine.Saved
}
