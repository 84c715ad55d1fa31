package node

import (
	"errors"
	"time"

	"carillon/internal/timeouts"
	"carillon/job"
	"carillon/train/roster"
)

// With Config.ViaHub, a coordinator relays the node's traffic. If the other nodes cannot reach that coordinator,
// the node joins a roster, fails, and is dropped again, over and over. This file detects that loop.

// maxRemovals is the number of removals from a roster, without a step in between, at which the node ends. Its
// machine's agent then restarts it with another coordinator. A single removal may be a coincidence.
const maxRemovals = 2

// reachability finds out whether the other nodes can reach this one.
type reachability struct {
	newest         job.RosterNumber // the newest roster that this node has seen
	member         bool             // whether this node is a member of that roster
	lastUnanswered time.Time        // time of the last unanswered heartbeat since the node joined
	removals       int              // unexplained removals from a roster since the node's last step
}

// unansweredTimeout is the time after an unanswered heartbeat in which a removal from the roster is not counted,
// because the lost heartbeat may have caused it.
const unansweredTimeout = timeouts.Network

// update records a new roster, and reports whether this node has now been removed maxRemovals times.
func (c *reachability) update(r roster.Roster, self job.NodeID) (unreachable bool) {
	if !c.newest.Less(r.Number) {
		return false
	}

	wasMember := c.member
	c.newest = r.Number
	c.member = r.Has(self)

	wasRemoved := wasMember && !c.member
	if wasRemoved && time.Since(c.lastUnanswered) > unansweredTimeout {
		c.removals++
	}

	hasJoined := !wasMember && c.member
	if hasJoined {
		c.lastUnanswered = time.Time{}
	}

	return c.removals >= maxRemovals
}

// canSwitchHubs reports whether another coordinator would relay for this node after a restart.
func (n *node) canSwitchHubs() bool { return n.cfg.ViaHub && len(n.cfg.Coordinators) > 1 }

// noteUnanswered records that a heartbeat got no reply.
func (n *node) noteUnanswered() {
	n.report.mu.Lock()
	defer n.report.mu.Unlock()
	n.report.reachability.lastUnanswered = time.Now()
}

// errUnreachable ends a node that should connect to another coordinator.
var errUnreachable = errors.New("other nodes cannot reach this one through its coordinator")
