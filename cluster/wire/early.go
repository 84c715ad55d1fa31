package wire

import (
	"slices"

	"carillon/job"
	"carillon/train/roster"
)

// In package train, all members exchange handshakes before a roster's first all-reduce. A node may answer them while
// Links.Form is still connecting it to the members. The others then start the all-reduce, and their data frames arrive
// before this node has a Mesh to receive them. This file buffers such early frames until the Mesh exists.

// maxEarly limits the bytes of early frames that are buffered for each member. It is twice the initial flow-control
// window, so a well-behaved member never reaches it.
const maxEarly = 2 * minWindow

// upcoming buffers the early frames of a roster for which Form has not finished yet.
type upcoming struct {
	number job.RosterNumber
	base   job.RosterNumber
	kind   roster.Kind
	sizes  map[job.NodeID]int // bytes buffered from each member; only members have an entry
	frames []frame            // the early frames, in order of arrival
}

// Expect registers a roster that this node may join, so that its early frames are buffered. Call it before sending
// handshakes on that roster, because frames are accepted only from the members of registered rosters
// (cluster/PROTOCOL.md#v11-only-members-speak-for-the-job).
func (l *Links) Expect(r roster.Roster) {
	u := &upcoming{number: r.Number, base: r.Base, kind: r.Kind, sizes: map[job.NodeID]int{}}
	for _, m := range r.Members {
		u.sizes[m.ID] = 0
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.expect(u)
}

// expect registers u, unless it is known or obsolete, and drops the rosters that u replaces. This leaves at most one
// forced roster, one planned roster, and its base. l.mu is held.
func (l *Links) expect(u *upcoming) {
	if l.mesh != nil && !l.mesh.number.Less(u.number) {
		return
	}
	for _, known := range l.upcoming {
		if known.number == u.number || known.replaces(u) {
			return
		}
	}

	l.upcoming = append(slices.DeleteFunc(l.upcoming, u.replaces), u)
}

// replaces reports whether u makes old obsolete. A forced roster cancels all earlier rosters. A planned roster replaces earlier plans,
// but not its own base, on which this node may still be connecting.
func (u *upcoming) replaces(old *upcoming) bool {
	isOtherPlan := old.kind == roster.Planned && old.number != u.base
	return old.number.Less(u.number) && (u.kind == roster.Forced || isOtherPlan)
}

// keepEarly buffers a frame for an upcoming roster. It refuses frames of non-members, and frames beyond maxEarly.
// l.mu is held.
func (l *Links) keepEarly(f frame) {
	i := slices.IndexFunc(l.upcoming, func(u *upcoming) bool { return u.number == f.roster })
	if i < 0 {
		l.refuse(f)
		return
	}

	u := l.upcoming[i]
	size, isMember := u.sizes[f.from]
	if !isMember || size+f.memory() > maxEarly {
		l.refuse(f) // If the sender is a member, its next frame reveals the loss, and the all-reduce fails.
		return
	}

	u.sizes[f.from] = size + f.memory()
	u.frames = append(u.frames, f)
}

// refuse drops a frame that its sender was not allowed to send, and logs the refusal. l.mu is held.
func (l *Links) refuse(f frame) {
	l.dropped.Add(1)
	l.auth.refusals.add("frames of nodes outside the roster, or too many", f.from)
}

// takeEarly returns the frames that came early for a roster, and frees the frames of older rosters.
// l.mu is held.
func (l *Links) takeEarly(number job.RosterNumber) (early []frame) {
	for _, u := range l.upcoming {
		if u.number == number {
			early = u.frames
		}
	}

	l.upcoming = slices.DeleteFunc(l.upcoming, func(u *upcoming) bool { return !number.Less(u.number) })
	return early
}
