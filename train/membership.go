package train

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"carillon/allreduce"
	"carillon/job"
	"carillon/train/roster"
)

// membership knows which roster this node is on, which one follows, and what has failed. It decides when the work on a
// roster ends. It sends no message and never waits, and is safe for concurrent use.
//
// A forced roster takes effect at once. A planned roster names its predecessor, called its base, and takes effect
// after a step that rank 0 announces.
type membership struct {
	self    job.NodeID
	step    func() uint64 // returns this node's step; it is called with mu held
	changes *signal

	mu         sync.Mutex               // guards the fields below
	current    roster.Roster            // the roster that this node is on, as a member or as a spare
	forced     roster.Roster            // the highest forced roster so far
	planned    roster.Roster            // the highest planned roster so far
	lastAsked  job.RosterNumber         // the last roster that this node has asked the coordinators for
	handshakes map[job.NodeID]handshake // the last handshake of each node
	released   bool                     // this node has left the job, and the leader allows it to exit
	follows    bool                     // the leader wants this node to keep up with the members' steps, so that it can join
	following  Following
	attempt    attempt
}

// attempt records what has happened on the current roster.
type attempt struct {
	cancel       context.CancelCauseFunc // ends the work on the roster; nil if this node is not a member
	synchronized bool                    // all members have reached the same state, and training has begun
	announced    job.RosterNumber        // the planned roster that rank 0 has announced
	failed       bool                    // an all-reduce has failed on this node
	stalled      bool                    // the all-reduce failed because the suspects made no progress
	suspects     []job.NodeID            // the members that may have caused the failure
}

// abort ends the work on the roster.
func (a *attempt) abort(cause error) {
	if a.cancel != nil {
		a.cancel(cause)
	}
}

func newMembership(self job.NodeID, step func() uint64, changes *signal) *membership {
	return &membership{self: self, step: step, changes: changes, handshakes: map[job.NodeID]handshake{}}
}

// roster returns the current roster.
func (m *membership) roster() roster.Roster {
	m.mu.Lock()
	defer m.mu.Unlock()

	return m.current
}

// isMember reports whether this node is in the current roster.
func (m *membership) isMember() bool { return m.roster().Has(m.self) }

// describe sets the fields of a Status that are about rosters.
func (m *membership) describe(status *Status) {
	m.mu.Lock()
	defer m.mu.Unlock()

	status.Roster = m.current.Number
	status.Failed = m.attempt.failed
	status.Stalled = m.attempt.stalled
	status.Suspects = slices.Clone(m.attempt.suspects)
	status.Following = m.following
}

func (m *membership) setOrders(o Orders) {
	m.mu.Lock()
	defer m.mu.Unlock()

	released := m.released || o.Released
	if released == m.released && o.Follow == m.follows { // Most heartbeats change nothing.
		return
	}

	// A leaving node may still be waiting in an all-reduce that the other members have abandoned for a new roster.
	// The leader's permission to exit is the only sign of this that the node gets, so abort the all-reduce now.
	if released {
		m.attempt.abort(fmt.Errorf("this node is released: %w", errSuperseded))
	}

	m.released = released
	m.follows = o.Follow
	m.changes.wake()
}

// isReleased reports whether this node has left, and may exit.
func (m *membership) isReleased() bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	return m.released
}

// setFollowing sets what the next heartbeats report about a node that is about to join.
func (m *membership) setFollowing(f Following) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.following = f
}

// fallBehind makes the next heartbeats report that this node cannot join soon.
func (m *membership) fallBehind() {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.following.Roster = job.RosterNumber{}
}

// offer takes a roster from the ledger, and ignores old and repeated ones.
func (m *membership) offer(r roster.Roster) {
	m.mu.Lock()
	defer m.mu.Unlock()

	highest := &m.forced
	if r.Kind == roster.Planned {
		highest = &m.planned
	}

	isNew := m.current.Number.Less(r.Number) && highest.Number.Less(r.Number)
	if !isNew {
		return
	}

	*highest = r
	if r.Kind != roster.Planned || m.missedBase(r) {
		m.attempt.abort(fmt.Errorf("roster %v follows: %w", r.Number, errSuperseded))
	}
	m.changes.wake()
}

// missedBase reports whether this node never received the base of the planned roster p. The leader plans p only
// after all members of the base have confirmed that they are on it. A node that missed the base is therefore not
// among its members, and has been dropped without knowing it. The caller must hold m.mu.
func (m *membership) missedBase(p roster.Roster) bool {
	return m.current.Number.Less(p.Base) && m.forced.Number.Less(p.Base)
}

// next returns the roster that this node must now switch to or follow, or the zero Roster if there is none. The
// second result is true if this node has nothing more to do.
func (m *membership) next(lastStepSaved bool) (r roster.Roster, over bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.current.Number.Less(m.forced.Number) {
		return m.forced, false
	}

	member := m.current.Has(m.self)
	over = lastStepSaved || m.released
	p := m.planned
	isPending := m.current.Number.Less(p.Number)

	if isPending && m.isOnBase(p) {
		// A member switches when rank 0 has announced the switch. If its all-reduce failed, no announcement will
		// arrive, so it switches at once (cluster/PROTOCOL.md#v7-a-planned-roster-names-its-base). If the leader has
		// since replaced the announced roster by a newer plan, the member switches to that one.
		isAnnounced := !m.attempt.announced.IsZero() && !p.Number.Less(m.attempt.announced)
		if isAnnounced || m.attempt.failed {
			return p, false
		}
		return roster.Roster{}, over
	}
	if over {
		return roster.Roster{}, true
	}

	// Only the members of p's base receive rank 0's announcement, so this node must not wait for it. If it is in
	// p, it starts to join. Otherwise it adopts p as a spare, in order to know which nodes are training.
	isSpare := !member || m.missedBase(p)
	if isPending && (p.Has(m.self) || isSpare) {
		return p, false
	}

	if !member && m.follows {
		return m.current, false
	}
	return roster.Roster{}, false
}

// isOnBase reports whether this node is a member of the roster that p follows. m.mu is held.
func (m *membership) isOnBase(p roster.Roster) bool {
	return p.Base == m.current.Number && m.current.Has(m.self)
}

// isOutsider reports whether the members of r currently train without this node, so that it has to follow them.
func (m *membership) isOutsider(r roster.Roster) bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	if !r.Has(m.self) {
		return r.Number == m.current.Number
	}
	return r.Kind == roster.Planned && !m.isOnBase(r)
}

// enter makes r the current roster. The returned context ends when work on r must
// end, for example because a forced roster follows. Call leave when it has ended.
func (m *membership) enter(ctx context.Context, r roster.Roster) (_ context.Context, leave func()) {
	m.mu.Lock()
	defer m.mu.Unlock()

	ctx, cancel := context.WithCancelCause(ctx)
	m.current = r
	m.attempt = attempt{cancel: cancel}
	if r.Number.Less(m.forced.Number) {
		cancel(errSuperseded)
	}

	m.changes.wake()
	return ctx, func() { cancel(errDone) }
}

// standBy makes r, which does not include this node, the current roster.
//
// If this node leaves through a planned roster after its all-reduce has failed, its heartbeats keep reporting the
// failure. The other members may still be waiting for it in that all-reduce. It sends them no handshake on r, so
// only the leader can end their wait, with a forced roster.
func (m *membership) standBy(r roster.Roster) {
	m.mu.Lock()
	defer m.mu.Unlock()

	leaves := r.Kind == roster.Planned && m.isOnBase(r)
	m.current = r
	m.attempt = attempt{failed: leaves && m.attempt.failed}
}

// plan returns the number of the planned roster that follows the current one, or zero. ready tells whether the
// members can switch to it without a long wait: every joining node has sent a handshake for that roster, and would
// have at most two steps to catch up on after the step that starts now.
func (m *membership) plan() (_ job.RosterNumber, ready bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	p := m.planned
	if p.Base != m.current.Number || !m.current.Number.Less(p.Number) {
		return job.RosterNumber{}, false
	}

	for _, member := range p.Members {
		h := m.handshakes[member.ID]
		isNear := h.Roster == p.Number && h.Step+2 >= m.step()+1
		if !m.current.Has(member.ID) && !isNear {
			return p.Number, false
		}
	}
	return p.Number, true
}

// announce records that rank 0 has told the members to switch to the planned roster n. Zero means no switch.
func (m *membership) announce(n job.RosterNumber) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.attempt.announced = n
}

// hear records another node's handshake, and aborts the all-reduce if the handshake shows that it cannot finish.
// It returns false, and does nothing, if the sender is in none of the current, planned and forced rosters.
func (m *membership) hear(h handshake) (known bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if !m.current.Has(h.Node) && !m.planned.Has(h.Node) && !m.forced.Has(h.Node) {
		return false
	}

	if m.handshakes[h.Node] != h {
		m.handshakes[h.Node] = h
		m.changes.wake()
	}

	// If a member has switched to a later roster without finishing the current all-reduce, this node cannot finish
	// it either. A member that did finish has already sent everything that the others need.
	hasMovedOn := m.current.Has(h.Node) && m.current.Number.Less(h.Roster) && h.Step <= m.step()

	switch {
	case m.attempt.synchronized && m.isAhead(h):
		// That member already completed this step on an earlier roster, so it will never send its gradients for it
		// (cluster/PROTOCOL.md#v8-a-later-handshake-wins).
		m.attempt.abort(fmt.Errorf("%v is already at step %d: %w", h.Node, h.Step, errLost))
	case hasMovedOn:
		m.attempt.abort(fmt.Errorf("%v is at step %d and has switched to roster %v: %w", h.Node, h.Step, h.Roster, errLost))
	}
	return true
}

// isAhead reports whether h is from a member of the current roster, on that roster, and at a
// higher step than this node. m.mu is held.
func (m *membership) isAhead(h handshake) bool {
	return h.Roster == m.current.Number && h.Step > m.step() && m.current.Has(h.Node)
}

// beginTraining records that all members have the same state. It returns false instead if a member has
// meanwhile sent a handshake with a higher step.
func (m *membership) beginTraining() bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	for _, member := range m.current.Members {
		if m.isAhead(m.handshakes[member.ID]) {
			return false
		}
	}

	m.attempt.synchronized = true
	return true
}

// noteRosterNumber records that another node has mentioned roster n. It reports whether n is newer than any roster
// that this node has received or noted, so it returns true at most once for each roster.
func (m *membership) noteRosterNumber(n job.RosterNumber) (isNew bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	isNew = m.lastAsked.Less(n) && m.forced.Number.Less(n) && m.planned.Number.Less(n)
	if isNew {
		m.lastAsked = n
	}
	return isNew
}

// fail records that an all-reduce has failed on the current roster.
func (m *membership) fail(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	// Reporting a failure makes the leader force a new roster. That is pointless if this node has left the job,
	// because the others already train without it.
	if m.released {
		return
	}

	m.attempt.failed = true
	m.attempt.stalled = errors.Is(err, allreduce.ErrStalled)
	for _, id := range allreduce.Suspects(err) {
		m.suspect(id)
	}
}

// lose is called when the connection to a member breaks. It cancels the current all-reduce.
func (m *membership) lose(id job.NodeID, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.suspect(id)
	m.attempt.abort(fmt.Errorf("%v: %w: %w", id, errLost, err))
}

// suspect adds a member of the current roster to the suspects in the next heartbeat. m.mu is held.
func (m *membership) suspect(id job.NodeID) {
	if m.current.Has(id) && !slices.Contains(m.attempt.suspects, id) {
		m.attempt.suspects = append(m.attempt.suspects, id)
	}
}
