package node

import (
	"errors"
	"time"

	"carillon/job"
	"carillon/train/roster"
)

// A node with ViaHub may be connected to a coordinator that the other nodes cannot reach.
// Then it joins a roster, no member can reach it, and the next roster drops it, over and
// over.

// maxRemovals is how often that may happen without a step in between. Then the node ends,
// and its machine's agent starts it with another coordinator. A single removal may be a coincidence.
const maxRemovals = 2

// reachability finds out whether the other nodes can reach this one.
type reachability struct {
	newest         job.RosterNumber
	member         bool      // this node is in newest
	lastUnanswered time.Time // the last heartbeat without a reply since it joined
	removals       int       // how often it was removed since its last step, although its heartbeats had replies
}

// unansweredTimeout is how long a heartbeat without a reply is a possible reason for a
// removal.
const unansweredTimeout = 5 * time.Second

// update adds a roster, and reports whether this node counts as unreachable.
func (c *reachability) update(r roster.Roster, self job.NodeID) (unreachable bool) {
	if !c.newest.Less(r.Number) {
		return false
	}
	wasMember := c.member
	c.newest, c.member = r.Number, r.Has(self)
	if wasMember && !c.member && time.Since(c.lastUnanswered) > unansweredTimeout {
		c.removals++
	}
	if !wasMember && c.member {
		c.lastUnanswered = time.Time{}
	}
	return c.removals >= maxRemovals
}

// noteUnanswered records that a heartbeat got no reply.
func (n *node) noteUnanswered() {
	n.report.mu.Lock()
	defer n.report.mu.Unlock()
	n.report.reachability.lastUnanswered = time.Now()
}

// ErrRestart is in the chain of Run's error if this node cannot continue, but a new one on this
// machine probably can. Command then ends with RestartStatus.
var ErrRestart = errors.New("this node must be restarted")

// RestartStatus is the exit status of a node that must be restarted: EX_TEMPFAIL of sysexits.h.
const RestartStatus = 75

// exitForRestart ends this node, so that its parent process restarts it. It also
// reports that the node is leaving, because it must not join a roster while it still stores
// chunks.
func (n *node) exitForRestart(why error) {
	n.report.mu.Lock()
	n.report.leaving = true
	n.report.restart = true
	n.report.mu.Unlock()
	n.cancelWork(why)
	n.Changed()
}

// errUnreachable ends a node that should connect to another coordinator.
var errUnreachable = errors.New("other nodes cannot reach this one through its coordinator")
