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

// maxRemovals is the number of removals from a roster, without a step in between, at which the node ends. Its
// machine's agent then restarts it with another coordinator. A single removal may be a coincidence.
const maxRemovals = 2

// reachability finds out whether the other nodes can reach this one.
type reachability struct {
	newest         job.RosterNumber
	member         bool      // this node is in newest
	lastUnanswered time.Time // time of the last unanswered heartbeat since the node joined
	removals       int       // removals since the node's last step that no unanswered heartbeat explains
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
	c.newest = r.Number
	c.member = r.Has(self)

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

// errUnreachable ends a node that should connect to another coordinator.
var errUnreachable = errors.New("other nodes cannot reach this one through its coordinator")
