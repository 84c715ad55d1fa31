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

	for _, hb := range v.candidates() {
		if v.isRecent(hb) && len(members) < v.maxMembers() && v.fits(hb, members) {
			members = append(members, hb)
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
	return !slices.ContainsFunc(v.alive, func(hb Heartbeat) bool { return !hb.CannotStore })
}

// addUploader is for a checkpoint that no member can store, for example because their credentials have expired. It
// makes a forced roster that adds a node which has fetched the state, so that this node can try. If the roster is
// full, the node replaces the last member (cluster/PROTOCOL.md#a-member-that-cannot-store-has-not-finished).
func (v *view) addUploader() (Roster, string) {
	const why = "no member can store the checkpoint"
	members := v.alive[:min(len(v.alive), v.maxMembers()-1)]

	for _, hb := range v.candidates() {
		if !hb.CannotStore && v.isRecent(hb) && v.isNear(hb) && v.fits(hb, members) {
			return v.forced(append(slices.Clone(members), hb), fmt.Sprintf("%s, so %s tries", why, hb.Name))
		}
	}
	return v.cur, why
}
