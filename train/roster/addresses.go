package roster

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// This file handles nodes that others cannot reach at their addresses (cluster/PROTOCOL.md#a-node-must-be-reachable).

// countBrokenLinks counts the connections between a joining node and the members that do not work.
func (hb Heartbeat) countBrokenLinks() int { return len(hb.Unreachable) + len(hb.UnreachableFrom) }

// moved returns a living member whose address is no longer the one in the roster.
func (v *view) moved() (Heartbeat, bool) {
	for _, m := range v.members {
		if hb := v.byID[m.ID]; hb != nil && hb.Addr != m.Addr {
			return *hb, true
		}
	}
	return Heartbeat{}, false
}

// partitioned returns the nodes that can reach no member, provided that they have more devices than the members. This happens if a
// machine with a wrong address was ready first.
func (v *view) partitioned() []Heartbeat {
	nodes := slices.DeleteFunc(v.candidates(), func(hb Heartbeat) bool {
		reaches := func(member Heartbeat) bool { return !slices.Contains(hb.Unreachable, member.ID) }
		return slices.ContainsFunc(v.alive, reaches) || !v.fits(hb, v.alive)
	})
	nodes = v.compatible(nodes)
	nodes = nodes[:min(len(nodes), v.maxMembers())]

	// A single node may itself be the one that is cut off.
	if len(nodes) < max(2, v.minMembers()) || countDevices(nodes) <= countDevices(v.alive) {
		return nil
	}
	return nodes
}

func countDevices(nodes []Heartbeat) (devices int) {
	for _, hb := range nodes {
		devices += max(1, hb.Devices)
	}
	return devices
}

// isSaved reports whether other nodes can continue from the newest checkpoint, and repeat only the steps during its upload.
func (v *view) isSaved() bool {
	return v.policy.Saved >= v.step || v.now.Sub(v.policy.SavedAt) < v.policy.SuspectTimeout
}

// NeedsCheckpoint reports whether Next waits for a checkpoint, in order to replace members that others cannot reach.
func NeedsCheckpoint(now time.Time, cur Roster, heartbeats []Heartbeat, p Policy) bool {
	if !slices.ContainsFunc(heartbeats, func(hb Heartbeat) bool { return len(hb.Unreachable) > 0 }) {
		return false
	}

	v := newView(now, cur, heartbeats, p)
	nodes := v.partitioned()
	return len(nodes) > 0 && !v.isSaved()
}

func (v *view) replaceMembers(partitioned []Heartbeat) (Roster, string) {
	why := fmt.Sprintf("%s cannot reach %s", strings.Join(namesOf(partitioned), ", "), strings.Join(namesOf(v.alive), ", "))
	return v.forced(partitioned, why)
}

// BrokenLink says that the node named From gets no answer from the node named To, whose address is Addr.
type BrokenLink struct {
	From, To, Addr string
	NextTry        time.Time // zero if the node keeps trying
}

// BrokenLinks returns the connections whose failure keeps a node out of cur.
func BrokenLinks(now time.Time, cur Roster, hb Heartbeat) (links []BrokenLink) {
	if cur.Has(hb.ID) {
		return nil
	}

	suspects, accusers := map[string]time.Time{}, map[string]time.Time{}
	for _, f := range cur.Failures {
		switch {
		case f.From == hb.Name && f.keepsApart(now):
			suspects[f.To] = f.Time.Add(f.pause())
		case f.To == hb.Name && f.keepsApart(now):
			accusers[f.From] = f.Time.Add(f.pause())
		}
	}

	for _, m := range cur.Members {
		if next, ok := suspects[m.Name]; ok || slices.Contains(hb.Unreachable, m.ID) {
			links = append(links, BrokenLink{From: hb.Name, To: m.Name, Addr: m.Addr, NextTry: next})
		}
		if next, ok := accusers[m.Name]; ok || slices.Contains(hb.UnreachableFrom, m.ID) {
			links = append(links, BrokenLink{From: m.Name, To: hb.Name, Addr: hb.Addr, NextTry: next})
		}
	}
	return links
}

// String describes the failure.
func (l BrokenLink) String() string {
	text := fmt.Sprintf("%s gets no answer from %s at %s", l.From, l.To, l.Addr)
	if !l.NextTry.IsZero() {
		text += fmt.Sprintf(" (next try at %s UTC)", l.NextTry.UTC().Format(time.TimeOnly))
	}
	return text
}
