package roster

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"carillon/job"
)

// Heartbeat is what Next knows about a node: its last report, and when the leader received
// it.
type Heartbeat struct {
	ID              job.NodeID
	Name            string
	Addr            string
	Devices         int              // number of GPUs or TPU chips; 0 counts as 1
	Roster          job.RosterNumber // the node's current roster
	Step            uint64           // steps done
	Failed          bool             // an all-reduce failed on Roster or, if the node is not a member, on the preceding roster
	Stalled         bool             // the all-reduce failed because the suspects made no progress
	Ready           bool             // the node can train
	Leaving         bool             // the node wants to leave
	Finished        bool             // the node has run and evaluated the job's last step, and is saving it
	CannotStore     bool             // the job waits for a checkpoint that this node fails to store
	Pace            Pace
	JoinAfter       uint64           // in a drill (a scripted test), the node may join only after this step
	Suspects        []job.NodeID     // nodes that may have caused the failure
	Fingerprint     string           // fingerprint of the compute backend, or "" if it is not known yet
	Following       job.RosterNumber // the roster whose members this joining node has (nearly) caught up with; zero if none
	Unreachable     []job.NodeID     // members that do not answer this node, if it follows a roster
	UnreachableFrom []job.NodeID     // members that answer this node, but cannot connect to it
	NeedsPause      time.Duration    // how long the members must pause for the node to catch up; 0 if they need not

	LastSeen     time.Time // when the last heartbeat came
	ReadySince   time.Time // when the first heartbeat with Ready came
	FailedSince  time.Time // when the first heartbeat with Failed came, on this Roster
	Disconnected bool      // the node's connection has broken since LastSeen
	Broken       bool      // the node has ended with an error
}

// Policy is what a job requires of its rosters.
type Policy struct {
	Incarnation      uint32        // first part of each roster number; it increases whenever a ledger claims the job
	Saved            uint64        // the step of the newest checkpoint
	SavedAt          time.Time     // when that checkpoint was committed
	Lanes            int           // the job's lanes, at least 1
	Nodes            int           // how many nodes start together
	MinNodes         int           // how many nodes are enough to start after JoinWait; a smaller roster does not train
	MaxNodes         int           // size of the largest roster, at most Lanes; 0 means Lanes
	Fingerprint      string        // backend fingerprint that all members must have; "" allows any
	HeartbeatTimeout time.Duration // a node without a heartbeat for longer is lost
	SuspectTimeout   time.Duration // a node that another one suspects is lost after this shorter time
	JoinWait         time.Duration // how long MinNodes nodes wait for more
}

// Next returns the roster that follows cur, and the reason. If nothing has to change, it
// returns cur, and the reason says what the job is waiting for, if anything.
//
// The rules, in this order:
//
//  1. If no member of cur is alive, a forced roster starts as soon as Nodes nodes are ready.
//     After JoinWait, MinNodes are enough. Only the job's first roster also waits for nodes
//     that are still preparing, for a while.
//  2. If all living members have finished, no roster is needed. If the job waits for a checkpoint
//     that none of them can store, a forced roster adds a node that may be able to.
//  3. If a member is lost, a forced roster without it follows. A member is lost if its
//     connection broke, if it ended with an error, or if no heartbeat came for HeartbeatTimeout
//     (for SuspectTimeout if another member suspects it). A member is also lost if it has not
//     entered cur, and the others have timed out waiting for it.
//  4. If an all-reduce failed and no member is lost, a forced roster of the same members follows
//     (cluster/PROTOCOL.md#v1-a-failed-all-reduce-gets-a-new-roster). Before that, the leader waits for
//     a new heartbeat of each suspected member, because it may hear of the failure
//     before it notices that a connection broke. Members that fail together again are kept
//     apart for a while (cluster/PROTOCOL.md#v9-remember-who-fails-with-whom).
//     A forced roster also follows if a member has a new address, or if a larger group of nodes cannot reach the members
//     (cluster/PROTOCOL.md#a-node-must-be-reachable).
//  5. If cur has fewer than MinNodes members, a forced roster follows when enough nodes are ready.
//  6. If members want to leave, or nodes can join, a planned roster follows, once all
//     members have reported that they are on cur
//     (cluster/PROTOCOL.md#v7-a-planned-roster-names-its-base). A node can join when it reaches all
//     members and has already fetched their state, so that nobody waits for it.
//  7. If a planned roster has not begun, and one of its new members cannot join, another
//     planned roster replaces it (cluster/PROTOCOL.md#v10-replace-a-plan-that-cannot-begin).
//     If an all-reduce failed on a node that is leaving through the planned roster, a forced roster follows.
//  8. If a joining node cannot catch up, a planned roster makes the current members pause for it
//     (cluster/PROTOCOL.md#the-members-pause-once).
//  9. If another assignment of the lanes would shorten a step, a planned roster follows.
func Next(now time.Time, cur Roster, heartbeats []Heartbeat, p Policy) (next Roster, reason string) {
	v := newView(now, cur, heartbeats, p)

	switch {
	case len(v.alive) == 0:
		return v.begin()
	case v.noneCanStore():
		return v.addUploader()
	case v.allFinished():
		return cur, "all living members have finished"
	case len(v.lost) > 0:
		return v.forced(v.alive, strings.Join(v.lost, ", "))
	}

	if failed := v.failed(); len(failed) > 0 {
		return v.retry(failed)
	}
	if hb, ok := v.failedLeaver(); ok {
		return v.forced(v.alive, fmt.Sprintf("an all-reduce failed on %s, which leaves", hb.Name))
	}
	if hb, ok := v.onReplacedPlan(); ok {
		return v.forced(v.alive, fmt.Sprintf("%s is on roster %v, which was replaced", hb.Name, hb.Roster))
	}
	if hb, ok := v.moved(); ok {
		return v.forced(v.alive, fmt.Sprintf("%s has the new address %s", hb.Name, hb.Addr))
	}
	if nodes := v.partitioned(); len(nodes) > 0 && v.isSaved() {
		return v.replaceMembers(nodes)
	}
	if cur.Waits && !v.planned {
		return v.refill()
	}

	return v.joinAndLeave()
}

// allFinished reports whether all living members have finished the job's last step.
func (v *view) allFinished() bool {
	return !slices.ContainsFunc(v.alive, func(hb Heartbeat) bool { return !hb.Finished })
}

// begin makes a roster if there is none yet, or if all members of cur are lost.
func (v *view) begin() (Roster, string) {
	candidates := v.candidates()
	ready := v.compatible(candidates)
	minNodes := max(1, v.policy.MinNodes)
	want := min(max(1, v.policy.Nodes), v.maxMembers())

	why := fmt.Sprintf("%d of %d nodes are ready", len(ready), want)
	if minNodes < want && want == v.maxMembers() { // The job takes any number of nodes in a range.
		why = fmt.Sprintf("%d nodes are ready, the job takes %d to %d", len(ready), minNodes, want)
	}
	if out := v.whyLeftOut(candidates, ready); out != "" {
		why += ", " + out
	}

	moreMayCome := v.now.Sub(lastReady(ready)) < v.joinWait()
	mayStartWithFewer := len(ready) >= minNodes && !moreMayCome
	if len(ready) < want && !mayStartWithFewer {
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

// joinWait returns how long to wait for more nodes, once MinNodes nodes are ready.
func (v *view) joinWait() time.Duration {
	if v.cur.Number.IsZero() && v.isPreparing() {
		return preparingWait
	}
	return v.policy.JoinWait
}

// isPreparing reports whether a living node that may join now is not ready yet.
func (v *view) isPreparing() bool {
	return slices.ContainsFunc(v.heartbeats, func(hb Heartbeat) bool {
		return !hb.Ready && !hb.Leaving && v.isDue(hb) && v.lostReason(hb) == ""
	})
}

// lastReady returns when the last of the nodes became ready.
func lastReady(nodes []Heartbeat) (t time.Time) {
	for _, hb := range nodes {
		if hb.ReadySince.After(t) {
			t = hb.ReadySince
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
		Number:   job.RosterNumber{Incarnation: v.policy.Incarnation, Count: v.cur.Number.Count + 1},
		Base:     v.cur.Number,
		Reason:   fmt.Sprintf("%d -> %d nodes: %s", len(v.members), len(members), why),
		Step:     max(v.step, v.policy.Saved),
		Saved:    v.policy.Saved,
		Failures: v.failures.all,
		Members:  v.withLanes(members),
		Waits:    len(members) < v.minMembers(),
		Peak:     max(v.cur.Peak, len(members)),
		Balance:  v.cur.Balance,
	}

	r.LastPause = v.cur.LastPause
	r.LastPause.Joined = r.LastPause.Joined || r.Has(r.LastPause.For)

	// When half of the members are gone, the others get twice as many lanes and may run out of memory, so they save
	// first (cluster/PROTOCOL.md#a-shrinking-roster-saves). If the previous roster was to save, and no checkpoint
	// has been committed since, the new roster takes that over.
	hasHalved := 2*len(members) <= r.Peak
	saveIsPending := v.cur.Saves && v.cur.Saved == r.Saved
	r.Saves = r.Waits || hasHalved || saveIsPending
	if hasHalved {
		r.Peak = len(members)
	}

	// Update the list of nodes that were left out for being too slow: remove those that are members again, or have gone.
	r.Balance.Stragglers = slices.DeleteFunc(slices.Clone(r.Balance.Stragglers), func(name string) bool {
		hasName := func(hb Heartbeat) bool { return hb.Name == name }
		return slices.ContainsFunc(members, hasName) || !slices.ContainsFunc(v.heartbeats, hasName)
	})

	return r
}

// Released reports whether a leaving node may exit. The node must not be in cur, and all members must have reported
// that they have switched to cur. Until then, a member may still ask the node for a handshake, a gradient sum or the
// state (cluster/PROTOCOL.md#v6-a-leaver-stays-until-released).
func Released(id job.NodeID, cur Roster, heartbeats []Heartbeat) bool {
	if cur.Has(id) {
		return false
	}

	byID := indexByID(heartbeats)
	for _, m := range cur.Members {
		if hb := byID[m.ID]; hb == nil || hb.Roster != cur.Number {
			return false
		}
	}
	return true
}
