// Package roster decides who trains together next, and why.
//
// A Roster is a numbered list of nodes with the lanes of each. Next is a pure function of
// the current roster, the nodes' heartbeats and a policy. It returns the next roster and
// the reason, or the current one if nothing has to change. The coordinators' leader calls it,
// and the new roster takes effect once Raft has applied its ledger entry.
//
// If a node is lost or an all-reduce fails, a forced roster follows, which cancels the current
// all-reduce. If a node wants to join or to leave, a planned roster follows. It names its
// predecessor, called its base, and starts after a step that rank 0 announces. If one of its
// new members turns out to be lost before that, another planned roster replaces it.
//
// If two nodes cannot reach each other, every roster with both of them fails. The rosters remember such pairs
// (Failure), leave out as few nodes as possible, and try those nodes again later.
//
// Lanes are assigned by the measured speed of the nodes (Pace). A node that is too slow to help becomes a spare.
package roster

import (
	"slices"
	"time"

	"carillon/job"
)

// Kind says when a roster starts.
type Kind string

const (
	Forced  Kind = "forced"  // starts at once, and cancels the current all-reduce
	Planned Kind = "planned" // starts after a step that rank 0 of its base announces
)

// Roster is a numbered list of the nodes that train together.
type Roster struct {
	Number  job.RosterNumber `json:"number"`
	Kind    Kind             `json:"kind"`
	Base    job.RosterNumber `json:"base"`    // the preceding roster
	Members []Member         `json:"members"` // in rank order
	Reason  string           `json:"reason"`
	Step    uint64           `json:"step"`            // the highest step that a node had done when the roster was made
	Saved   uint64           `json:"saved,omitempty"` // the step of the newest checkpoint at that time

	Joiners  int      `json:"joiners,omitempty"`  // number of new members of a planned roster; they have the last ranks
	Replaces bool     `json:"replaces,omitempty"` // the roster replaces another planned one with the same base
	Saves    bool     `json:"saves,omitempty"`    // the members save the state before their first step
	Peak     int      `json:"peak,omitempty"`     // most members since the last halving; shrinking to half of it sets Saves
	Waits    bool     `json:"waits,omitempty"`    // the roster is smaller than the job's minimum, and runs no step
	Balance  Balance  `json:"balance,omitzero"`
	Failures Failures `json:"failures,omitempty"` // which nodes could not train together

	// PauseLimit is the longest time for which the members delay their first step, so that the joiner named in
	// LastPause can catch up. Zero means that they do not pause.
	PauseLimit time.Duration `json:"pause_limit,omitempty"`
	LastPause  Pause         `json:"last_pause,omitzero"`
}

// Member is a node with its lanes.
type Member struct {
	ID      job.NodeID `json:"id"`
	Name    string     `json:"name"`
	Addr    string     `json:"addr"` // host:port of the node's own server
	Lanes   []int      `json:"lanes"`
	Devices int        `json:"devices,omitempty"` // number of GPUs or TPU chips; 0 counts as 1
}

// Rank returns the rank of a node, or -1 if it is not a member.
func (r Roster) Rank(id job.NodeID) int {
	return slices.IndexFunc(r.Members, func(m Member) bool { return m.ID == id })
}

// Has reports whether a node is a member.
func (r Roster) Has(id job.NodeID) bool { return r.Rank(id) >= 0 }

// IsJoiner reports whether a node is a member of a planned roster, and not of its base.
func (r Roster) IsJoiner(id job.NodeID) bool { return r.Rank(id) >= len(r.staying()) }

// staying returns the members without the joiners. It clamps r.Joiners, because the ledger does not validate it.
func (r Roster) staying() []Member {
	joiners := max(0, min(r.Joiners, len(r.Members)))
	return r.Members[:len(r.Members)-joiners]
}

// Emptied returns the roster without members. It keeps its number, so that the next roster gets a higher one.
func (r Roster) Emptied() Roster {
	r.Members = nil
	r.Joiners = 0
	r.Waits = false
	return r
}
