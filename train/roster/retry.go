package roster

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// failed returns the members whose all-reduce failed on cur.
func (v *view) failed() []Heartbeat {
	var out []Heartbeat
	for _, hb := range v.alive {
		if hb.Failed && hb.Roster == v.cur.Number {
			out = append(out, hb)
		}
	}
	return out
}

// retry makes the forced roster that follows a failed all-reduce. It keeps the same members, but separates nodes
// between which all-reduces have failed repeatedly.
func (v *view) retry(failed []Heartbeat) (Roster, string) {
	if wait := v.waitForReports(failed); wait != "" {
		return v.cur, wait
	}

	v.remember(failed)
	members := v.compatible(v.alive)
	if len(members) == len(v.alive) {
		return v.forced(v.alive, fmt.Sprintf("an all-reduce failed on %s, and no node is lost", failed[0].Name))
	}

	// Some members must be left out. Choose again with the spares included: if several spares conflict with only
	// one member, dropping that member and adding them may give a larger roster.
	withSpares := v.compatible(slices.Concat(v.alive, v.spares()))
	if size := min(len(withSpares), v.maxMembers()); size > len(members) {
		members = withSpares[:size]
	}
	return v.forced(members, v.whyLeftOut(v.alive, members))
}

// reportTime is how long the leader waits for the other members to report a failed all-reduce.
const reportTime = 300 * time.Millisecond

// waitForReports returns the reason to delay the new roster after a failed all-reduce, or "" if there is none. A
// suspected member may be dead, so the leader waits for a new heartbeat from it before putting it in another roster.
// It also gives the other members time to report whom they suspect.
func (v *view) waitForReports(failed []Heartbeat) string {
	for _, f := range failed {
		for _, id := range f.Suspects {
			hb := v.byID[id]
			isOtherMember := id != f.ID && v.isMember[id]
			if isOtherMember && !hb.LastSeen.After(f.FailedSince) {
				return fmt.Sprintf("an all-reduce failed on %s: waiting for a heartbeat of %s, which it suspects", f.Name, hb.Name)
			}
		}
	}

	first := slices.MinFunc(failed, func(a, b Heartbeat) int { return a.FailedSince.Compare(b.FailedSince) })
	if len(failed) < len(v.alive) && v.now.Sub(first.FailedSince) < reportTime {
		return fmt.Sprintf("an all-reduce failed on %s: waiting for reports of the others", first.Name)
	}
	return ""
}

// spares returns the nodes that may join, and are at most two steps behind the members.
func (v *view) spares() []Heartbeat {
	return slices.DeleteFunc(v.candidates(), func(hb Heartbeat) bool { return hb.Step+2 < v.step })
}

// whyLeftOut returns a message about the given nodes that are missing from next, the new roster's members. For each,
// it names a member with which that node's all-reduces have failed.
func (v *view) whyLeftOut(nodes, next []Heartbeat) string {
	var why []string
	for _, hb := range nodes {
		if slices.ContainsFunc(next, func(m Heartbeat) bool { return m.ID == hb.ID }) {
			continue
		}

		for _, m := range next {
			if f, ok := v.apart(hb.Name, m.Name); ok {
				why = append(why, fmt.Sprintf("%s is left out, its all-reduces with %s failed %d times in a row", hb.Name, m.Name, f.Count))
				break
			}
		}
	}
	return strings.Join(why, ", ")
}
