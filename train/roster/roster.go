// Package roster decides who trains together next, and why.
//
// # How
//
// A Roster is a numbered list of nodes with the lanes of each. Next is a pure function of
// the current roster, the nodes' heartbeats and a policy. It returns the next roster and
// the reason, or the current one if nothing has to change.
//
// # Failure
//
// If a node is lost, or a sum failed although none is, a forced roster follows. It cancels
// the current sum. If a node wants to join or to leave, a planned roster follows. It names
// the roster that it follows, and starts after a step that rank 0 announces. If one of its
// new members turns out to be lost before that, another planned roster replaces it.
//
// Nodes that cannot reach each other fail together. The rosters remember that (Failure), so
// that the fewest possible nodes stay out, and are tried again later.
//
// Lanes go by the measured speed of the nodes (Pace), and a node that does not help becomes a spare.
//
// # Who decides
//
// The coordinators' leader calls Next. The roster counts once raft has applied its ledger
// entry.
package roster

import (
	"slices"
	"time"

	"carillon/job"
)

// Kind says when a roster starts.
type Kind string

const (
	Forced  Kind = "forced"  // at once; it cancels the current sum
	Planned Kind = "planned" // after a step that rank 0 of the roster before it announces
)

// Roster is a numbered list of the nodes that train together.
type Roster struct {
	Number  job.RosterNumber `json:"number"`
	Kind    Kind             `json:"kind"`
	Base    job.RosterNumber `json:"base"`    // the roster that it follows
	Members []Member         `json:"members"` // in rank order
	Reason  string           `json:"reason"`
	Step    uint64           `json:"step"`            // the highest step that a node had done when the roster was made
	Saved   uint64           `json:"saved,omitempty"` // the step of the newest checkpoint then

	Joiners  int      `json:"joiners,omitempty"`  // in a planned roster: how many of the last members are not on its base
	Replaces bool     `json:"replaces,omitempty"` // it replaces another planned roster with the same base
	Saves    bool     `json:"saves,omitempty"`    // its members save the state before their first step
	Peak     int      `json:"peak,omitempty"`     // the most members since the last roster that Saves
	Waits    bool     `json:"waits,omitempty"`    // it has fewer members than the job needs, and they run no step
	Balance  Balance  `json:"balance,omitzero"`
	Failures Failures `json:"failures,omitempty"` // which nodes could not train together

	PauseLimit time.Duration `json:"pause_limit,omitempty"` // its members first pause for LastPause.For, at most this long
	LastPause  Pause         `json:"last_pause,omitzero"`
}

// Member is a node with its lanes.
type Member struct {
	ID      job.NodeID `json:"id"`
	Name    string     `json:"name"`
	Addr    string     `json:"addr"` // host:port of its own server
	Lanes   []int      `json:"lanes"`
	Devices int        `json:"devices,omitempty"` // how many GPUs or TPU chips it has; 0 counts as 1
}

// Rank returns the rank of a node, or -1 if it is not a member.
func (r Roster) Rank(id job.NodeID) int {
	return slices.IndexFunc(r.Members, func(m Member) bool { return m.ID == id })
}

// Has reports whether a node is a member.
func (r Roster) Has(id job.NodeID) bool { return r.Rank(id) >= 0 }

// IsJoiner reports whether a node is a member of a planned roster, and not of its base.
func (r Roster) IsJoiner(id job.NodeID) bool { return r.Rank(id) >= len(r.staying()) }

// staying returns the members without the joiners. It accepts any Joiners, because the ledger does not check them.
func (r Roster) staying() []Member {
	return r.Members[:len(r.Members)-max(0, min(r.Joiners, len(r.Members)))]
}

// Emptied returns the roster without members. It keeps its number, from which the next one counts.
func (r Roster) Emptied() Roster {
	r.Members = nil
	r.Joiners = 0
	r.Waits = false
	return r
}
