package roster

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"carillon/job"
)

// onReplacedPlan returns a member that is on a planned roster which the leader has since replaced. For example, the
// leader replaces plan 5 by plan 6, both based on roster 4, while the member is already switching from 4 to 5.
func (v *view) onReplacedPlan() (Heartbeat, bool) {
	i := slices.IndexFunc(v.alive, func(hb Heartbeat) bool {
		return v.cur.Base.Less(hb.Roster) && hb.Roster.Less(v.cur.Number) && !v.cur.IsJoiner(hb.ID)
	})
	if i < 0 {
		return Heartbeat{}, false
	}
	return v.alive[i], true
}

// withoutLeavers returns the living members that stay, and a reason such as "n2 leaves" for each of the others.
func (v *view) withoutLeavers() (members []Heartbeat, why []string) {
	for _, hb := range v.alive {
		if hb.Leaving {
			why = append(why, hb.Name+" leaves")
		} else {
			members = append(members, hb)
		}
	}
	return members, why
}

// joinAndLeave makes a planned roster if nodes want to join or leave. Otherwise it considers a pause for a
// joiner, and then a faster assignment of the lanes.
func (v *view) joinAndLeave() (Roster, string) {
	candidates := v.candidates()
	why := v.lostJoiners(candidates)
	mustReplacePlan := len(why) > 0

	for _, hb := range v.alive {
		if hb.Finished {
			return v.cur, "the job is about to end"
		}
		if hb.Roster != v.cur.Number && !mustReplacePlan {
			return v.cur, fmt.Sprintf("%s is not on roster %v yet", hb.Name, v.cur.Number)
		}
	}

	members, leaving := v.withoutLeavers()
	why = append(why, leaving...)
	staying := len(members)
	if staying == 0 {
		return v.cur, "" // If all members want to leave, the coordinators stop the job.
	}

	for _, hb := range candidates {
		if v.isNear(hb) && v.isWelcome(hb, members) {
			members = append(members, hb)
			why = append(why, hb.Name+" joins")
		}
	}

	if len(why) == 0 {
		if r, ok := v.pauseFor(candidates); ok {
			return r, r.Reason
		}
		return v.rebalance()
	}

	r := v.newRoster(members, strings.Join(why, ", "))
	r.Kind = Planned
	r.Joiners = len(members) - staying
	if v.planned {
		r.Base = v.cur.Base
		r.Replaces = true
	}
	return r, r.Reason
}

// isWelcome reports whether a candidate may join these members once it has their state.
//
// Among other things, its last heartbeat must be within SuspectTimeout. A member that is suspected of a failure is
// dropped after that time, but counts as a living candidate until the longer HeartbeatTimeout. Without this check, a
// dead node could be added again right after it was dropped.
func (v *view) isWelcome(hb Heartbeat, members []Heartbeat) bool {
	return v.isRecent(hb) && len(members) < v.maxMembers() && v.fits(hb, members) && v.helps(hb)
}

// maxPlanSteps is the number of steps after which a planned roster stops waiting for a joiner that is behind.
const maxPlanSteps = 20

// lostJoiners checks the new members of a pending planned roster, and returns a reason for each that cannot join soon.
func (v *view) lostJoiners(candidates []Heartbeat) (why []string) {
	joiners := v.cur.Members[len(v.members):]
	for _, m := range joiners {
		isJoiner := func(hb Heartbeat) bool { return hb.ID == m.ID }
		hasFinished := slices.ContainsFunc(v.heartbeats, func(hb Heartbeat) bool { return isJoiner(hb) && hb.Finished })
		if hasFinished {
			// The joiner has already finished the job's last step, so the members are about to finish too. There
			// is no point in replacing the plan.
			continue
		}

		i := slices.IndexFunc(candidates, isJoiner)
		switch {
		case i < 0:
			why = append(why, m.Name+" cannot join any more")
		case candidates[i].countBrokenLinks() > 0:
			why = append(why, m.Name+" is not connected to all members")
		case candidates[i].Following.IsZero() && v.step > v.cur.Step+maxPlanSteps:
			why = append(why, m.Name+" has fallen behind")
		}
	}
	return why
}

// isNear reports whether a joining node is keeping up with the members' steps, and can reach every member.
func (v *view) isNear(hb Heartbeat) bool {
	caughtUp := hb.Following == v.cur.Number || (v.planned && hb.Following == v.cur.Base)
	return caughtUp && hb.countBrokenLinks() == 0
}

// Followers returns the nodes that should keep up with the steps of cur, because there is
// room for them in the next roster. When they have the members' state, Next lets them join.
// If no member is alive there is nobody to follow: they wait for a forced roster.
func Followers(now time.Time, cur Roster, heartbeats []Heartbeat, p Policy) (ids []job.NodeID) {
	v := newView(now, cur, heartbeats, p)
	if len(v.alive) == 0 {
		return nil
	}

	staying, _ := v.withoutLeavers()
	room := v.maxMembers() - len(staying)
	needsUploader := v.noneCanStore()
	if needsUploader {
		room = max(room, 1)
	}

	candidates := slices.DeleteFunc(v.candidates(), func(hb Heartbeat) bool {
		if !v.fits(hb, v.alive) {
			return true
		}
		if needsUploader {
			return hb.CannotStore
		}
		return !v.helps(hb)
	})

	// There may be more candidates than free places. Prefer those that reach all members, and then the faster ones.
	slices.SortStableFunc(candidates, func(a, b Heartbeat) int {
		slower := cmp.Compare(a.Pace.relativeTo(v.typical), b.Pace.relativeTo(v.typical))
		return cmp.Or(cmp.Compare(a.countBrokenLinks(), b.countBrokenLinks()), slower)
	})

	// A node with a broken connection fetches nothing. It keeps following, so that it notices a repair.
	for i, hb := range candidates {
		if i < room || (room > 0 && hb.countBrokenLinks() > 0) {
			ids = append(ids, hb.ID)
		}
	}
	return ids
}
