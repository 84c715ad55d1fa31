package roster

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"carillon/job"
)

// view holds the arguments of Next, and facts that are derived from them, such as which members are alive.
type view struct {
	now        time.Time
	cur        Roster
	policy     Policy
	heartbeats []Heartbeat
	byID       map[job.NodeID]*Heartbeat
	planned    bool                // cur is a planned roster, and nobody has switched to it yet
	members    []Member            // cur's members; if planned, without its joiners
	isMember   map[job.NodeID]bool // set of the ids in members
	alive      []Heartbeat         // the living members' heartbeats, in rank order
	lost       []string            // "n2 is lost (why)" for each lost member
	step       uint64              // the highest step that a living node has done
	typical    Pace                // median pace of the living members
	failures   failureIndex        // which nodes could not train together
}

func newView(now time.Time, cur Roster, heartbeats []Heartbeat, p Policy) *view {
	v := &view{
		now:        now,
		cur:        cur,
		policy:     p,
		heartbeats: heartbeats,
		members:    cur.Members,
		byID:       indexByID(heartbeats),
	}

	if stay := cur.staying(); cur.Kind == Planned && v.areStillOn(cur.Base, stay) {
		v.planned = true
		v.members = stay
	}

	v.classifyMembers()
	for _, hb := range heartbeats {
		if v.lostReason(hb) == "" {
			v.step = max(v.step, hb.Step)
		}
	}

	v.typical = typicalPace(v.alive)
	v.failures.all = slices.DeleteFunc(slices.Clone(cur.Failures), func(f Failure) bool { return f.isOver(now, v.step) })
	return v
}

func indexByID(heartbeats []Heartbeat) map[job.NodeID]*Heartbeat {
	byID := make(map[job.NodeID]*Heartbeat, len(heartbeats))
	for i, hb := range heartbeats {
		byID[hb.ID] = &heartbeats[i]
	}
	return byID
}

// classifyMembers divides the members into the living and the lost.
func (v *view) classifyMembers() {
	suspectedBy := v.suspicions()
	v.isMember = make(map[job.NodeID]bool, len(v.members))
	v.alive = make([]Heartbeat, 0, len(v.members))

	for _, m := range v.members {
		v.isMember[m.ID] = true
		hb := v.byID[m.ID]
		why := "it no longer takes part"
		if hb != nil {
			why = cmp.Or(v.lostReason(*hb), v.suspectReason(*hb, suspectedBy[m.ID]))
		}

		if why != "" {
			v.lost = append(v.lost, fmt.Sprintf("%s is lost (%s)", m.Name, why))
		} else {
			v.alive = append(v.alive, *hb)
		}
	}
}

// suspicions maps each node that is blamed for a failed all-reduce to a member that blames it. It prefers a member
// that has timed out waiting for the node on the current roster, because only such a report can make a node count
// as lost while it still sends heartbeats.
func (v *view) suspicions() map[job.NodeID]*Heartbeat {
	accusers := map[job.NodeID]*Heartbeat{}
	for _, m := range v.cur.Members {
		accuser := v.byID[m.ID]
		if accuser == nil || !accuser.Failed {
			continue
		}

		for _, id := range accuser.Suspects {
			if id != accuser.ID && (accusers[id] == nil || v.hasTimedOut(accuser)) {
				accusers[id] = accuser
			}
		}
	}
	return accusers
}

func (v *view) hasTimedOut(f *Heartbeat) bool { return f.Stalled && f.Roster == v.cur.Number }

// areStillOn reports whether all these members are known to be on roster r, and at least one is alive.
func (v *view) areStillOn(r job.RosterNumber, members []Member) bool {
	anyAlive := false
	for _, m := range members {
		hb := v.byID[m.ID]
		if hb == nil || hb.Roster != r {
			return false
		}
		anyAlive = anyAlive || v.lostReason(*hb) == ""
	}
	return anyAlive
}

// lostReason says why a node is lost, or "" if it is not.
func (v *view) lostReason(hb Heartbeat) string {
	switch silent := v.now.Sub(hb.LastSeen); {
	case hb.Disconnected:
		return "its connection broke"
	case hb.Broken:
		return "it ended with an error"
	case silent > v.policy.HeartbeatTimeout:
		return fmt.Sprintf("last seen %.1f s ago", silent.Seconds())
	}
	return ""
}

// suspectReason says why the suspected member hb counts as lost, or "" if it does not. accuser is the member that
// blames hb for a failed all-reduce, or nil if there is none.
func (v *view) suspectReason(hb Heartbeat, accuser *Heartbeat) string {
	switch {
	case accuser == nil:
		return ""
	case !v.isRecent(hb):
		return fmt.Sprintf("%s suspects it, last seen %.1f s ago", accuser.Name, v.now.Sub(hb.LastSeen).Seconds())
	case v.hasTimedOut(accuser) && hb.Roster != v.cur.Number:
		return fmt.Sprintf("it makes no progress, and has not begun roster %v", v.cur.Number)
	}
	return ""
}

// isRecent reports whether a node's last heartbeat is so recent that it counts as alive even if it is suspected.
func (v *view) isRecent(hb Heartbeat) bool { return v.now.Sub(hb.LastSeen) <= v.policy.SuspectTimeout }

// minMembers returns how many members a roster needs in order to train.
func (v *view) minMembers() int { return max(1, min(v.policy.MinNodes, v.maxMembers())) }

// maxMembers is the largest number of members. Further nodes are spares.
func (v *view) maxMembers() int { return MaxMembers(v.policy.Lanes, v.policy.MaxNodes) }

// candidates returns the nodes that are not members and may join now, sorted by name. A node that has finished the
// job's last step is a candidate only if the members cannot get there without it, because they are lost or too few.
func (v *view) candidates() []Heartbeat {
	var out []Heartbeat
	for _, hb := range v.heartbeats {
		matches := v.policy.Fingerprint == "" || hb.Fingerprint == v.policy.Fingerprint
		isAvailable := hb.Ready && !hb.Leaving && v.isDue(hb) && v.lostReason(hb) == ""
		isNeeded := !hb.Finished || len(v.alive) == 0 || v.cur.Waits
		if matches && isAvailable && isNeeded && !v.isMember[hb.ID] {
			out = append(out, hb)
		}
	}

	slices.SortFunc(out, func(a, b Heartbeat) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
	return out
}

// isDue reports whether it is time for a node to join. A drill (a scripted test) can delay this until step
// hb.JoinAfter. The delay is ignored if all members are lost, because the job would never reach that step.
func (v *view) isDue(hb Heartbeat) bool {
	allLost := len(v.alive) == 0 && len(v.lost) > 0
	return hb.JoinAfter <= v.step || allLost
}

// failedLeaver returns a leaving node whose last all-reduce failed, and which has already switched to the planned
// roster that leaves it out. The remaining members may still be waiting for it in that all-reduce.
func (v *view) failedLeaver() (Heartbeat, bool) {
	for _, hb := range v.heartbeats {
		if v.planned && hb.Failed && hb.Roster == v.cur.Number && !v.cur.Has(hb.ID) {
			return hb, true
		}
	}
	return Heartbeat{}, false
}
