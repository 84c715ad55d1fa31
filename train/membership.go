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
type membership struct {
	self    job.NodeID
	step    func() uint64 // returns this node's step; it is called with mu held
	changes *signal

	mu        sync.Mutex           // guards the fields below
	current   roster.Roster        // may be without this node
	forced    roster.Roster        // the highest forced roster so far
	planned   roster.Roster        // the highest planned roster so far
	lastAsked job.RosterNumber     // the last roster that this node has asked the coordinators for
	hellos    map[job.NodeID]Hello // the last hello of each node
	released  bool                 // Orders.Released
	follows   bool                 // Orders.Follow
	following Following
	attempt   attempt
}

// attempt is what has happened on the current roster.
type attempt struct {
	cancel       context.CancelCauseFunc // ends the work on it; nil if this node is no member
	synchronized bool                    // all members had the same state, and train
	announced    job.RosterNumber        // the planned roster that rank 0 has announced
	failed       bool                    // a sum has failed on this node
	stalled      bool                    // it has failed because the suspects made no progress
	suspects     []job.NodeID            // the members that this node suspects
}

// abort ends the work on the roster.
func (a *attempt) abort(cause error) {
	if a.cancel != nil {
		a.cancel(cause)
	}
}

func newMembership(self job.NodeID, step func() uint64, changes *signal) *membership {
	return &membership{self: self, step: step, changes: changes, hellos: map[job.NodeID]Hello{}}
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
	if released == m.released && o.Follow == m.follows { // as after most heartbeats
		return
	}

	// If the others have switched after a failed sum, nothing else tells this node that its own sum will never end.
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

// missedBase reports whether the members of p's base train without this node, which has not heard
// of that roster. Each of its members reported from it before p was planned. m.mu is held.
func (m *membership) missedBase(p roster.Roster) bool {
	return m.current.Number.Less(p.Base) && m.forced.Number.Less(p.Base)
}

// next returns the roster that this node must switch to now, or whose members it must follow. It returns the zero Roster
// if there is none, and whether this node has nothing more to do. complete says that the job's last step is saved.
func (m *membership) next(complete bool) (r roster.Roster, over bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	member := m.current.Has(m.self)
	over = complete || m.released

	switch p := m.planned; {
	case m.current.Number.Less(m.forced.Number):
		return m.forced, false
	case !m.current.Number.Less(p.Number): // an old plan
	case m.isOnBase(p):
		// A member switches when rank 0 has announced it, or at once if its sum failed
		// (cluster/PROTOCOL.md#v7-a-planned-roster-names-its-base). If another planned roster has
		// replaced the announced one since, it takes that.
		isAnnounced := !m.attempt.announced.IsZero() && !p.Number.Less(m.attempt.announced)
		if isAnnounced || m.attempt.failed {
			return p, false
		}
	case over: // nobody needs this node on it
	case p.Has(m.self) || !member || m.missedBase(p):
		return p, false // it joins, or only learns who trains now
	}

	if !over && !member && m.follows {
		return m.current, false
	}
	return roster.Roster{}, over
}

// isOnBase reports whether this node is a member of the roster that p follows. m.mu is held.
func (m *membership) isOnBase(p roster.Roster) bool {
	return p.Base == m.current.Number && m.current.Has(m.self)
}

// isOutsider reports whether the members of r train without this node for now: it is to join, or only to follow.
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

// standBy makes r the current roster, in which this node has no part. If its sum on the base of a planned roster has failed, it
// keeps reporting that, because it sends no hello from which the others would learn it.
func (m *membership) standBy(r roster.Roster) {
	m.mu.Lock()
	defer m.mu.Unlock()

	leaves := r.Kind == roster.Planned && m.isOnBase(r)
	m.current = r
	m.attempt = attempt{failed: leaves && m.attempt.failed}
}

// plan returns the planned roster that is to follow the current one, or zero. It is ready if every new member has said hello,
// and is at most two steps behind the step that starts now.
func (m *membership) plan() (_ job.RosterNumber, ready bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	p := m.planned
	if p.Base != m.current.Number || !m.current.Number.Less(p.Number) {
		return job.RosterNumber{}, false
	}

	for _, member := range p.Members {
		h := m.hellos[member.ID]
		isNear := h.Roster == p.Number && h.Step+2 >= m.step()+1
		if !m.current.Has(member.ID) && !isNear {
			return p.Number, false
		}
	}
	return p.Number, true
}

// announce records the planned roster that rank 0 has announced, zero for none.
func (m *membership) announce(n job.RosterNumber) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.attempt.announced = n
}

// hear takes another node's hello, and ends a sum that the hello shows to be hopeless. It ignores the hello, and returns false,
// unless that node is in the current roster or in one that follows.
func (m *membership) hear(h Hello) (known bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if !m.current.Has(h.Node) && !m.planned.Has(h.Node) && !m.forced.Has(h.Node) {
		return false
	}

	if m.hellos[h.Node] != h {
		m.hellos[h.Node] = h
		m.changes.wake()
	}

	// If a member has left for a later roster before the end of the current sum, this node cannot finish the sum either.
	// A member that has finished it has sent everything that the others need.
	hasMovedOn := m.current.Has(h.Node) && m.current.Number.Less(h.Roster) && h.Step <= m.step()

	switch {
	case m.attempt.synchronized && m.isAhead(h): // cluster/PROTOCOL.md#v8-a-later-hello-wins
		m.attempt.abort(fmt.Errorf("%v is already at step %d: %w", h.Node, h.Step, errLost))
	case hasMovedOn:
		m.attempt.abort(fmt.Errorf("%v is at step %d and has switched to roster %v: %w", h.Node, h.Step, h.Roster, errLost))
	}
	return true
}

// isAhead reports whether h is from a member of the current roster, on that roster, and at a
// higher step than this node. m.mu is held.
func (m *membership) isAhead(h Hello) bool {
	return h.Roster == m.current.Number && h.Step > m.step() && m.current.Has(h.Node)
}

// beginTraining records that all members have the same state. It returns false instead if one of them has said hello from a
// higher step meanwhile.
func (m *membership) beginTraining() bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	for _, member := range m.current.Members {
		if m.isAhead(m.hellos[member.ID]) {
			return false
		}
	}

	m.attempt.synchronized = true
	return true
}

// shouldAskFor reports whether a roster is newer than all that this node knows. It does so once for each roster.
func (m *membership) shouldAskFor(n job.RosterNumber) bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	unknown := m.lastAsked.Less(n) && m.forced.Number.Less(n) && m.planned.Number.Less(n)
	if unknown {
		m.lastAsked = n
	}
	return unknown
}

// fail records that a sum has failed on the current roster.
func (m *membership) fail(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.released { // The others train without this node, and need no new roster.
		return
	}

	m.attempt.failed = true
	m.attempt.stalled = errors.Is(err, allreduce.ErrStalled)
	for _, id := range allreduce.Suspects(err) {
		m.suspect(id)
	}
}

// lose is called when the connection to a member breaks. It cancels the current sum.
func (m *membership) lose(id job.NodeID, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.suspect(id)
	m.attempt.abort(fmt.Errorf("%v: %w: %w", id, errLost, err))
}

// suspect adds a member of the current roster to those that the next heartbeat suspects. m.mu is held.
func (m *membership) suspect(id job.NodeID) {
	if m.current.Has(id) && !slices.Contains(m.attempt.suspects, id) {
		m.attempt.suspects = append(m.attempt.suspects, id)
	}
}
