package train

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"carillon/allreduce"
	"carillon/internal/timeouts"
	"carillon/internal/wait"
	"carillon/job"
	"carillon/train/roster"
)

// These verbs identify the requests between trainers.
const (
	verbHandshake = "hello"
	verbSum       = "sum"
	verbState     = "state"
	verbPing      = "ping"
	verbDialBack  = "dialback"
)

const (
	// stallTimeout is how long synchronizing, or an all-reduce, may go without any progress. The total time is not
	// limited, because a large state takes long on a slow network. A dead member is noticed earlier, by its
	// missing heartbeats.
	stallTimeout = 6 * timeouts.Network
	// handshakeInterval is the longest wait between two rounds of handshakes. Any change ends the wait early.
	handshakeInterval = 20 * time.Millisecond
)

// synchronize exchanges handshakes on r, and catches up, until all members have the same step
// and digest.
func (t *Trainer) synchronize(ctx context.Context, r roster.Roster) error {
	ctx, cancel := t.liveness.untilStalled(ctx, stallTimeout)
	defer cancel()

	var previous []handshake
	for {
		changed := t.changes.next()
		mine := t.handshaker.handshake(r.Number)
		others := t.handshaker.exchange(ctx, r, mine)

		cause := context.Cause(ctx)
		if errors.Is(cause, allreduce.ErrStalled) {
			// The timeout has cut this round of handshakes short, so use the previous round to find the suspects.
			return blameStall(mine, r, previous)
		}
		if cause != nil {
			return cause
		}

		if !slices.Equal(others, previous) {
			t.liveness.peerProgress.Add(1)
			previous = others
		}

		action, err := nextSyncAction(mine, r.Rank(t.cfg.Self), others)
		if err != nil {
			return fatal(err)
		}

		var isIdle bool
		var actionErr error
		switch action {
		case syncProceed:
			if t.membership.beginTraining() {
				t.handshaker.adopt(others)
				return nil
			}
		case syncPrepare:
			var more bool
			more, actionErr = t.prepare(ctx, r)
			isIdle = !more
		case syncCatchUp:
			actionErr = t.catchUp.withWaitingMembers(ctx, r, handshakesOn(r.Number, others))
		case syncRestore:
			actionErr = t.catchUp.restore(ctx, newestSaved(t.handshaker.handshake(r.Number), others))
		case syncWait:
			isIdle = true
		}
		if isFatal(actionErr) {
			return actionErr
		}
		if actionErr != nil && ctx.Err() == nil {
			t.cfg.Log.Warn("catching up", job.LogAt, t.handshaker.at(r), "error", actionErr)
		}

		if isIdle || actionErr != nil {
			wait.Sleep(ctx, handshakeInterval, changed)
		}
	}
}

// prepare uses the time in which other members catch up to compute some lanes of the next step in advance. It
// returns false if there was nothing left to compute.
func (t *Trainer) prepare(ctx context.Context, r roster.Roster) (more bool, err error) {
	if r.Waits || t.saving.finished() {
		return false, nil
	}
	if err := t.upload(); err != nil {
		return false, err
	}

	self := r.Members[r.Rank(t.cfg.Self)]
	more, err = t.engine.Begin(t.replica.step(), self.Lanes).Prepare(ctx)
	return more, engineError(err)
}

// blameStall returns the error for a stalled synchronization. It names the missing or lagging members as suspects.
func blameStall(mine handshake, r roster.Roster, others []handshake) error {
	errs := []error{fmt.Errorf("handshake on roster %v: %w for %v", r.Number, allreduce.ErrStalled, stallTimeout)}
	newest, _ := newestMembers(r, handshakesOn(r.Number, others))

	for rank, h := range others {
		id := r.Members[rank].ID
		isMissing := h.Roster != r.Number
		isBehind := !h.hasState() || h.Step < max(mine.Step, newest.Step)
		if id != mine.Node && (isMissing || isBehind) {
			errs = append(errs, &allreduce.PeerError{Rank: rank, ID: id, Err: allreduce.ErrStalled})
		}
	}

	return errors.Join(errs...)
}

// handshakesOn returns a copy of the handshakes in which those from rosters other than n are zeroed.
func handshakesOn(n job.RosterNumber, handshakes []handshake) []handshake {
	out := slices.Clone(handshakes)
	for i, h := range out {
		if h.Roster != n {
			out[i] = handshake{}
		}
	}
	return out
}

// syncAction is what a node does after a round of handshakes.
type syncAction uint8

const (
	syncWait    syncAction = iota // wait for more handshakes
	syncPrepare                   // compute lanes of the next step, until others have caught up
	syncCatchUp                   // fetch sums, or the state, from the members with the highest step
	syncRestore                   // load the newest checkpoint, because all members are behind it, or this node has no state
	syncProceed                   // train: all members have the same state
)

// nextSyncAction returns what to do after a round of handshakes. others has one element per rank: the
// zero handshake for a member that has not answered; the element of this node (rank self) is
// ignored. It returns an error if waiting cannot help, for example if two members have
// different digests at the same step.
//
// The highest step wins. A node that is behind catches up, and repeats the handshake
// (cluster/PROTOCOL.md#v3-repeat-the-handshake).
func nextSyncAction(mine handshake, self int, others []handshake) (syncAction, error) {
	lowestStep := mine.Step
	highestStep := mine.Step
	saved := newestSaved(mine, others)
	var anyMissing, anyWithoutState bool

	for i, h := range others {
		if i == self {
			continue
		}
		if h.Node == "" || h.Roster != mine.Roster {
			anyMissing = true
			continue
		}
		if err := checkCompatible(mine, h); err != nil {
			return 0, err
		}

		lowestStep = min(lowestStep, h.Step)
		highestStep = max(highestStep, h.Step)
		anyWithoutState = anyWithoutState || !h.hasState()
	}

	switch {
	case highestStep > mine.Step && highestStep >= saved:
		return syncCatchUp, nil
	case anyMissing:
		return syncWait, nil
	case saved > mine.Step || !mine.hasState():
		return syncRestore, nil
	case lowestStep < mine.Step || anyWithoutState:
		return syncPrepare, nil
	}
	return syncProceed, nil
}

// newestSaved returns the step of the newest checkpoint that any member knows of.
func newestSaved(mine handshake, others []handshake) uint64 {
	saved := mine.Saved
	for _, h := range others {
		saved = max(saved, h.Saved)
	}
	return saved
}
