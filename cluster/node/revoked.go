package node

import (
	"errors"
	"time"
)

// applyRevocations closes the connections to processes whose certificates were revoked.
func (n *node) applyRevocations(revoked []string) {
	if n.cfg.Identity == nil {
		return
	}
	if n.cfg.Identity.AddRevoked(revoked) {
		n.Links.CloseRevoked()
	}
	n.Control.CloseRevoked(n.cfg.Identity.Revoked) // always: one may have connected meanwhile
}

// errForeignRoster ends a node on a roster that the coordinators never issued. It came from a
// coordinator that was revoked later, and its high number hides all real ones.
var errForeignRoster = errors.New("the coordinators never issued this node's roster")

// foreignTimeout is how long the leader must say so. For a moment, a node can know a new roster
// before the leader does.
const foreignTimeout = 5 * time.Second

// checkRoster ends this node if it is on a foreign roster. Its machine's agent restarts it.
func (n *node) checkRoster(foreign bool) {
	n.report.mu.Lock()
	switch {
	case !foreign:
		n.report.foreignSince = time.Time{}
	case n.report.foreignSince.IsZero():
		n.report.foreignSince = time.Now()
	}
	since := n.report.foreignSince
	n.report.mu.Unlock()
	if !since.IsZero() && time.Since(since) > foreignTimeout {
		n.exitForRestart(errForeignRoster)
	}
}
