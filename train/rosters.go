package train

import (
	"context"
	"fmt"
	"slices"

	"carillon/checkpoint"
	"carillon/job"
	"carillon/train/roster"
)

// rosterState is what a trainer knows about rosters. Trainer.mu guards it.
type rosterState struct {
	current       roster.Roster           // may be without this node
	forced        roster.Roster           // the highest forced roster so far
	planned       roster.Roster           // the highest planned roster so far
	pendingSwitch job.RosterNumber        // the planned roster that rank 0 announced, until it starts
	cancelRoster  context.CancelCauseFunc // ends work on current; nil if there is none
	synchronized  bool                    // all members of current had the same state, and train
	failed        bool                    // a sum of current failed on this node
	stalled       bool                    // it failed because the suspects made no progress
	suspects      []job.NodeID            // members that this node suspects
	following     Following
}

// setCurrent makes r the current roster, on which nothing has failed yet.
func (s *rosterState) setCurrent(r roster.Roster) {
	s.current = r
	s.failed, s.stalled = false, false
	s.suspects = nil
	s.pendingSwitch = job.RosterNumber{}
}

// hasPlan reports whether a planned roster is to follow the current one.
func (s *rosterState) hasPlan() bool {
	return s.planned.Base == s.current.Number && s.current.Number.Less(s.planned.Number)
}

// Status is what a node reports in its heartbeats.
type Status struct {
	Roster     job.RosterNumber
	Step       uint64
	Digest     [32]byte
	Failed     bool            // a sum of Roster failed on this node; of its base, if this node is no member
	Stalled    bool            // because the suspects made no progress
	Suspects   []job.NodeID    // the members that it suspects
	Finished   bool            // the job's last step is done, evaluated and given to the Saver
	AwaitsSave bool            // the job cannot continue until the checkpoint of Step is stored
	Untested   uint64          // the first step that it has computed for since its devices passed their test; 0: none
	Pace       roster.Pace     // zero: not measured yet
	Stopped    bool            // on an order; Step is its last one, and is given to the Saver
	Holding    uint64          // drills: rank 0 waits after this step for a joiner
	Eval       checkpoint.Eval // the last finished evaluation

	Activity  string    // the text of its Activity
	Following Following // if this node is not a member
}

// Status returns the node's status.
func (t *Trainer) Status() Status {
	t.mu.Lock()
	defer t.mu.Unlock()
	return Status{
		Roster:     t.rosters.current.Number,
		Step:       t.state.Step,
		Digest:     t.state.Digest,
		Failed:     t.rosters.failed,
		Suspects:   slices.Clone(t.rosters.suspects),
		Finished:   t.state.Step >= t.orders.final && max(t.orders.savedLocally, t.orders.saved) >= t.orders.final,
		Stalled:    t.rosters.stalled,
		AwaitsSave: t.orders.savedLocally == t.state.Step && t.orders.saved < t.state.Step && t.isNeeded(),
		Untested:   t.untested,
		Pace:       t.pace,
		Stopped:    t.orders.stopped,
		Holding:    t.orders.holding,
		Eval:       t.orders.lastEval,
		Activity:   t.activity.String(),
		Following:  t.rosters.following,
	}
}

// Offer passes a roster from the ledger to the trainer, which ignores old and repeated
// ones. A forced roster cancels the current sum.
func (t *Trainer) Offer(r roster.Roster) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.rosters.current.Number.Less(r.Number) {
		return
	}
	if r.Has(t.cfg.Self) { // the roster may be faster than the orders
		t.orders.saved = max(t.orders.saved, r.Saved)
	}
	if r.Kind == roster.Planned {
		if t.rosters.planned.Number.Less(r.Number) {
			t.rosters.planned = r
			if t.missedBase(r) {
				t.abortRoster(fmt.Errorf("roster %v follows: %w", r.Number, errSuperseded))
			}
			t.wake()
		}
		return
	}
	if t.rosters.forced.Number.Less(r.Number) {
		t.rosters.forced = r
		t.abortRoster(fmt.Errorf("roster %v follows: %w", r.Number, errSuperseded))
		t.wake()
	}
}

// missedBase reports whether the members of p's base train without this node, which has not heard
// of that roster. Each of its members reported from it before p was planned. t.mu is held.
func (t *Trainer) missedBase(p roster.Roster) bool {
	return t.rosters.current.Number.Less(p.Base) && t.rosters.forced.Number.Less(p.Base)
}

// abortRoster ends work on the current roster. t.mu is held.
func (t *Trainer) abortRoster(cause error) {
	if t.rosters.cancelRoster != nil {
		t.rosters.cancelRoster(cause)
	}
}

// nextRoster waits for the next roster that this node must switch to. It returns the zero
// Roster when this node has nothing more to do.
func (t *Trainer) nextRoster(ctx context.Context) (roster.Roster, error) {
	for {
		var r roster.Roster
		err := t.awaitAsSpare(ctx, func() bool {
			var over bool
			r, over = t.pickRoster()
			return over || !r.Number.IsZero()
		})
		if err != nil || r.Number.IsZero() || !t.isOutsider(r) {
			return r, err
		}
		if started, err := t.follow(ctx, r); err != nil || started {
			return r, err
		}
	}
}

// pickRoster returns the roster that this node must switch to now, or whose members it must
// follow. It returns the zero Roster if there is none, and whether this node has nothing more
// to do. t.mu is held.
func (t *Trainer) pickRoster() (r roster.Roster, over bool) {
	current := t.rosters.current
	member := current.Has(t.cfg.Self)
	over = t.orders.saved >= t.orders.final || t.orders.released
	switch p := t.rosters.planned; {
	case current.Number.Less(t.rosters.forced.Number):
		return t.rosters.forced, false
	case !current.Number.Less(p.Number): // an old plan
	case member && p.Base == current.Number:
		// A member switches when rank 0 has announced it, or at once if its sum failed
		// (docs/internals/protocol.md#v7-a-planned-roster-names-its-base). If another planned roster has
		// replaced the announced one since, it takes that.
		announced := t.rosters.pendingSwitch
		if !announced.IsZero() && !p.Number.Less(announced) || t.rosters.failed {
			return p, false
		}
	case over: // nobody needs this node on it
	case p.Has(t.cfg.Self) || !member || t.missedBase(p):
		return p, false // it joins, or only learns who trains now
	}
	if !over && !member && t.orders.follow {
		return current, false
	}
	return roster.Roster{}, over
}

// enterRoster makes r the current roster. The returned context ends when work on r must
// end, for example because a forced roster follows. Call leave when it has ended.
func (t *Trainer) enterRoster(ctx context.Context, r roster.Roster) (_ context.Context, leave func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	t.mu.Lock()
	t.rosters.setCurrent(r)
	t.rosters.synchronized = false
	t.rosters.cancelRoster = cancel
	if r.Number.Less(t.rosters.forced.Number) {
		cancel(errSuperseded)
	}
	t.mu.Unlock()
	t.cfg.Reporter.Changed()
	t.cfg.Log.Info("roster", job.LogAt, t.at(r), "kind", r.Kind, "reason", r.Reason)
	return ctx, func() {
		t.locked(func() { t.rosters.cancelRoster = nil })
		cancel(errDone)
	}
}

// standBy makes r the current roster, in which this node has no part. If its sum on the base of a planned roster has failed, it
// keeps reporting that, because it sends no hello from which the others would learn it.
func (t *Trainer) standBy(r roster.Roster) {
	t.locked(func() {
		failed := t.rosters.failed && r.Kind == roster.Planned && r.Base == t.rosters.current.Number && t.rosters.current.Has(t.cfg.Self)
		t.rosters.setCurrent(r)
		t.rosters.failed = failed
	})
	t.cfg.Reporter.Changed()
}

// setPendingSwitch records the planned roster that rank 0 announced, zero for none.
func (t *Trainer) setPendingSwitch(n job.RosterNumber) {
	t.locked(func() { t.rosters.pendingSwitch = n })
	t.cfg.Reporter.Changed()
}

// isMember reports whether a node is in the current roster.
func (t *Trainer) isMember(id job.NodeID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.rosters.current.Has(id)
}

// finished reports whether the job's last step is done.
func (t *Trainer) finished() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.state.Step >= t.orders.final
}
