package roster

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"carillon/job"
)

// Heartbeat is what Next knows about a node: its last report, and when the leader received
// it.
type Heartbeat struct {
	ID          job.NodeID
	Name        string
	Addr        string
	Devices     int              // see Member
	Roster      job.RosterNumber // the node's current roster
	Step        uint64           // steps done
	Failed      bool             // a sum of Roster failed on the node
	Ready       bool             // it can train
	Leaving     bool             // it wants to leave
	Finished    bool             // it has done and evaluated the job's last step, and is saving it
	JoinAfter   uint64           // drills: it may join after this step
	Suspects    []job.NodeID     // with Failed: the nodes that it suspects
	Fingerprint string           // its compute backend's fingerprint; "": not known yet
	Following   job.RosterNumber // the roster that a joining node has (nearly) caught up with
	Unreachable []job.NodeID     // members that do not answer this node, if it follows a roster

	LastSeen     time.Time // when the last heartbeat came
	ReadySince   time.Time // when the first heartbeat with Ready came
	FailedSince  time.Time // when the first heartbeat with Failed came, on this Roster
	Disconnected bool      // its connection has broken since then
	Broken       bool      // it has ended with an error
}

// Policy is what a job requires of its rosters.
type Policy struct {
	Incarnation      uint32        // the ledger's incarnation
	Lanes            int           // the job's lanes, at least 1
	Nodes            int           // how many nodes start together
	MinNodes         int           // how many nodes are enough after JoinWait
	MaxNodes         int           // at most Lanes; 0: Lanes
	Fingerprint      string        // the backend fingerprint that all members must have; "": any
	HeartbeatTimeout time.Duration // a node without a heartbeat for longer is lost
	SuspectTimeout   time.Duration // a node that another one suspects is lost after this shorter time
	JoinWait         time.Duration // how long MinNodes nodes wait for more
}

// Next returns the roster that follows cur, and the reason. If nothing has to change, it
// returns cur. The reason then says what it waits for; "" means nothing.
//
// The rules, in this order:
//
//  1. If no member of cur is alive, a forced roster starts as soon as Nodes nodes are ready.
//     After JoinWait, MinNodes are enough. Only the job's first roster also waits for nodes
//     that are still preparing, for a while.
//  2. If all living members have finished, no roster is needed.
//  3. If a member is lost, a forced roster without it follows. A member is lost if its
//     connection broke, if it ended with an error, or if no heartbeat came for HeartbeatTimeout
//     (for SuspectTimeout if another member suspects it).
//  4. If a sum failed and no member is lost, a forced roster of the same members follows
//     (docs/internals/protocol.md#v1-a-failed-sum-gets-a-new-roster). Before that, the leader waits for
//     a new heartbeat of each suspected member, because it may hear of the failed sum
//     before it notices that a connection broke. Members that fail together again are kept
//     apart for a while (docs/internals/protocol.md#v9-remember-who-fails-with-whom).
//  5. If members want to leave, or nodes can join, a planned roster follows, once all
//     members have reported that they are on cur
//     (docs/internals/protocol.md#v7-a-planned-roster-names-its-base). A node can join when it reaches all
//     members and has their state, so that nobody waits for it (see Followers).
//  6. If a planned roster has not begun, and one of its new members cannot join, another
//     planned roster replaces it (docs/internals/protocol.md#v10-replace-a-plan-that-cannot-begin).
func Next(now time.Time, cur Roster, heartbeats []Heartbeat, p Policy) (next Roster, reason string) {
	v := newView(now, cur, heartbeats, p)
	switch {
	case len(v.alive) == 0:
		return v.begin()
	case !slices.ContainsFunc(v.alive, func(b Heartbeat) bool { return !b.Finished }):
		return cur, "all living members have finished"
	case len(v.lost) > 0:
		return v.forced(v.alive, strings.Join(v.lost, ", "))
	}
	if failed := v.failed(); len(failed) > 0 {
		return v.retry(failed)
	}
	if b, ok := v.onReplacedPlan(); ok {
		return v.forced(v.alive, fmt.Sprintf("%s is on roster %v, which was replaced", b.Name, b.Roster))
	}
	return v.joinAndLeave()
}

// view is Next's input, sorted.
type view struct {
	now        time.Time
	cur        Roster
	policy     Policy
	heartbeats []Heartbeat
	planned    bool        // cur is a planned roster, and nobody has switched to it yet
	members    []Member    // cur's members; if planned, without its joiners
	alive      []Heartbeat // the living members' heartbeats, in rank order
	lost       []string    // "n2 is lost (why)" for each lost member
	step       uint64      // the highest step that a living node has done
	failures   []Failure   // which nodes could not train together
}

func newView(now time.Time, cur Roster, heartbeats []Heartbeat, p Policy) *view {
	v := &view{now: now, cur: cur, policy: p, heartbeats: heartbeats, members: cur.Members}
	if stay := cur.staying(); cur.Kind == Planned && v.areStillOn(cur.Base, stay) {
		v.planned, v.members = true, stay
	}
	for _, m := range v.members {
		i := slices.IndexFunc(heartbeats, func(b Heartbeat) bool { return b.ID == m.ID })
		why := "it never sent a heartbeat"
		if i >= 0 {
			why = cmp.Or(v.lostReason(heartbeats[i]), v.suspectReason(heartbeats[i]))
		}
		if why != "" {
			v.lost = append(v.lost, fmt.Sprintf("%s is lost (%s)", m.Name, why))
		} else {
			v.alive = append(v.alive, heartbeats[i])
		}
	}
	for _, b := range heartbeats {
		if v.lostReason(b) == "" {
			v.step = max(v.step, b.Step)
		}
	}
	v.failures = slices.DeleteFunc(slices.Clone(cur.Failures), func(f Failure) bool { return f.isOver(now, v.step) })
	return v
}

// areStillOn reports whether all these members are known to be on a roster, and at least one
// is alive.
func (v *view) areStillOn(r job.RosterNumber, members []Member) (alive bool) {
	for _, m := range members {
		i := slices.IndexFunc(v.heartbeats, func(b Heartbeat) bool { return b.ID == m.ID })
		if i < 0 || v.heartbeats[i].Roster != r {
			return false
		}
		alive = alive || v.lostReason(v.heartbeats[i]) == ""
	}
	return alive
}

// isMember reports whether a node is one of v.members.
func (v *view) isMember(id job.NodeID) bool {
	return slices.ContainsFunc(v.members, func(m Member) bool { return m.ID == id })
}

// lostReason says why a node is lost, or "" if it is not.
func (v *view) lostReason(b Heartbeat) string {
	switch silent := v.now.Sub(b.LastSeen); {
	case b.Disconnected:
		return "its connection broke"
	case b.Broken:
		return "it ended with an error"
	case silent > v.policy.HeartbeatTimeout:
		return fmt.Sprintf("last seen %.1f s ago", silent.Seconds())
	}
	return ""
}

// suspectReason says why a member counts as lost before HeartbeatTimeout, or "" if it does
// not.
func (v *view) suspectReason(b Heartbeat) string {
	silent := v.now.Sub(b.LastSeen)
	for _, f := range v.heartbeats {
		if f.ID != b.ID && f.Failed && v.cur.Has(f.ID) && slices.Contains(f.Suspects, b.ID) && silent > v.policy.SuspectTimeout {
			return fmt.Sprintf("%s suspects it, last seen %.1f s ago", f.Name, silent.Seconds())
		}
	}
	return ""
}

// maxMembers is the largest number of members. Further nodes are spares.
func (v *view) maxMembers() int {
	return min(cmp.Or(v.policy.MaxNodes, v.policy.Lanes), v.policy.Lanes)
}

// candidates returns the nodes outside cur that may join now, sorted by name. One that has done
// the last step is only needed if no member is left that can save it.
func (v *view) candidates() []Heartbeat {
	var out []Heartbeat
	for _, b := range v.heartbeats {
		fits := v.policy.Fingerprint == "" || b.Fingerprint == v.policy.Fingerprint
		if fits && b.Ready && !b.Leaving && !(b.Finished && len(v.alive) > 0) && v.isDue(b) && v.lostReason(b) == "" && !v.isMember(b.ID) {
			out = append(out, b)
		}
	}
	slices.SortFunc(out, func(a, b Heartbeat) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
	return out
}

// isDue reports whether a drill lets a node join: after its step, or when no member is left that could reach that.
func (v *view) isDue(b Heartbeat) bool {
	return b.JoinAfter <= v.step || len(v.alive) == 0 && len(v.lost) > 0
}

// begin makes a roster if there is none yet, or if all members of cur are lost.
func (v *view) begin() (Roster, string) {
	candidates := v.candidates()
	ready := v.compatible(candidates)
	minNodes := max(1, v.policy.MinNodes)
	want := min(max(1, v.policy.Nodes), v.maxMembers())
	why := fmt.Sprintf("%d of %d nodes are ready", len(ready), want)
	if minNodes < want && want == v.maxMembers() { // any number may come
		why = fmt.Sprintf("%d nodes are ready, the job takes %d to %d", len(ready), minNodes, want)
	}
	if out := v.whyLeftOut(candidates, ready); out != "" {
		why += ", " + out
	}
	if len(ready) < want && (len(ready) < minNodes || v.now.Sub(lastReady(ready)) < v.joinWait()) {
		return v.cur, why
	}
	if len(v.lost) > 0 {
		why += ", " + strings.Join(v.lost, ", ")
	}
	return v.forced(ready[:min(len(ready), v.maxMembers())], why)
}

// preparingWait is how long the first roster waits for nodes that are still preparing. One that
// hangs must not hold up the others, and one that is slow can join later.
const preparingWait = 5 * time.Minute

// joinWait is how long MinNodes nodes wait for more.
func (v *view) joinWait() time.Duration {
	if v.cur.Number.IsZero() && v.isPreparing() {
		return preparingWait
	}
	return v.policy.JoinWait
}

// isPreparing reports whether a living node that may join now is not ready yet.
func (v *view) isPreparing() bool {
	return slices.ContainsFunc(v.heartbeats, func(b Heartbeat) bool {
		return !b.Ready && !b.Leaving && v.isDue(b) && v.lostReason(b) == ""
	})
}

// lastReady returns when the last of the nodes became ready.
func lastReady(nodes []Heartbeat) (t time.Time) {
	for _, b := range nodes {
		if b.ReadySince.After(t) {
			t = b.ReadySince
		}
	}
	return t
}

func (v *view) forced(members []Heartbeat, why string) (Roster, string) {
	r := v.newRoster(members, why)
	r.Kind = Forced
	return r, r.Reason
}

// newRoster makes the next roster. members are in rank order.
func (v *view) newRoster(members []Heartbeat, why string) Roster {
	r := Roster{
		Number: job.RosterNumber{Incarnation: v.policy.Incarnation, Count: v.cur.Number.Count + 1},
		Base:   v.cur.Number,
		Reason: fmt.Sprintf("%d -> %d nodes: %s", len(v.members), len(members), why),
		Step:   v.step, Failures: v.failures,
	}
	for _, b := range members {
		r.Members = append(r.Members, Member{ID: b.ID, Name: b.Name, Addr: b.Addr, Devices: b.Devices})
	}
	distributeLanes(v.policy.Lanes, r.Members)
	return r
}

// Released reports whether a node outside cur that wants to leave may exit: all members of
// cur have sent a heartbeat from it, so none will ask the node for a hello, a sum or a
// state any more (docs/internals/protocol.md#v6-a-leaver-stays-until-released).
func Released(id job.NodeID, cur Roster, heartbeats []Heartbeat) bool {
	if cur.Has(id) {
		return false
	}
	for _, m := range cur.Members {
		if !slices.ContainsFunc(heartbeats, func(b Heartbeat) bool { return b.ID == m.ID && b.Roster == cur.Number }) {
			return false
		}
	}
	return true
}

// Advice returns a hint if fewer nodes or devices than the members have would be just as fast for v lanes, else "".
func Advice(v int, members []Member) string {
	n, what := devicesOf(members), "devices"
	if n == len(members) {
		what = "nodes"
	}
	if n < 1 || v < 1 {
		return ""
	}
	maxLanes := (v + n - 1) / n // lanes of one node
	if enough := (v + maxLanes - 1) / maxLanes; enough < n {
		return fmt.Sprintf("%d lanes on %d %s: no faster than %d", v, n, what, enough)
	}
	return ""
}
