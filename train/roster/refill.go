package roster

import (
	"fmt"
	"slices"
	"strings"
)

// This file replaces rosters that have stopped training, because they are too small or cannot store a checkpoint. The
// replacement is always a forced roster: a planned one would begin only after a step, which never comes.

// refill replaces a roster that waits for more members, once enough nodes are ready or a member leaves
// (cluster/PROTOCOL.md#a-job-waits-below-min-nodes).
func (v *view) refill() (Roster, string) {
	members, why := v.withoutLeavers()
	hasLeavers := len(why) > 0
	staying := len(members)
	if staying == 0 {
		return v.cur, "" // If all members want to leave, the coordinators stop the job.
	}

	for _, b := range v.candidates() {
		if v.isRecent(b) && len(members) < v.maxMembers() && v.fits(b, members) {
			members = append(members, b)
		}
	}

	switch {
	case len(members) >= v.minMembers():
		joiners := strings.Join(namesOf(members[staying:]), ", ")
		why = append(why, joiners+" can train")
		return v.forced(members, strings.Join(why, ", "))
	case hasLeavers:
		return v.forced(members[:staying], strings.Join(why, ", "))
	}
	return v.cur, fmt.Sprintf("%d nodes are ready, and min_nodes is %d", len(members), v.minMembers())
}

// noneCanStore reports whether the job waits for a checkpoint that every living member fails to store.
func (v *view) noneCanStore() bool {
	return !slices.ContainsFunc(v.alive, func(b Heartbeat) bool { return !b.CannotStore })
}

// addUploader is for a checkpoint that no member can store, for example because their credentials have expired. It
// makes a forced roster that adds a node which has fetched the state, so that this node can try. If the roster is
// full, the node replaces the last member (cluster/PROTOCOL.md#a-member-that-cannot-store-has-not-finished).
func (v *view) addUploader() (Roster, string) {
	const why = "no member can store the checkpoint"
	members := v.alive[:min(len(v.alive), v.maxMembers()-1)]

	for _, b := range v.candidates() {
		if !b.CannotStore && v.isRecent(b) && v.isNear(b) && v.fits(b, members) {
			return v.forced(append(slices.Clone(members), b), fmt.Sprintf("%s, so %s tries", why, b.Name))
		}
	}
	return v.cur, why
}
