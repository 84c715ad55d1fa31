package node

import (
	"errors"
	"time"

	"carillon/internal/timeouts"
)

// applyRevocations closes the connections to processes whose certificates were revoked.
func (n *node) applyRevocations(revoked []string) {
	if n.cfg.Identity == nil {
		return
	}

	hasNewNames := n.cfg.Identity.AddRevoked(revoked)
	if hasNewNames {
		n.Links.CloseRevoked()
	}

	// Check the coordinators even if no name is new: this node may since have reconnected to a coordinator that
	// was revoked earlier.
	n.Control.CloseRevoked(n.cfg.Identity.Revoked)
}

// errForeignRoster ends a node whose roster the coordinators never issued. Such a roster comes from a coordinator
// that was later revoked, and its high number would make the node ignore all real ones.
var errForeignRoster = errors.New("the coordinators never issued this node's roster")

// foreignTimeout is how long the leader must keep reporting this node's roster as unknown before the node exits.
// The delay is needed because a node can learn of a valid roster shortly before the leader does.
const foreignTimeout = timeouts.Suspect

// checkRoster restarts this node if the leader has not recognized its roster for foreignTimeout. foreign is true
// if the leader's latest reply did not recognize it.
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
