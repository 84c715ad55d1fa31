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
// # Who decides
//
// The coordinators' leader calls Next. The roster counts once raft has applied its ledger
// entry.
package roster

import (
	"slices"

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
	Step    uint64           `json:"step"` // the highest step that a node had done when the roster was made

	Joiners  int       `json:"joiners,omitempty"`  // in a planned roster: how many of the last members are not on its base
	Replaces bool      `json:"replaces,omitempty"` // it replaces another planned roster with the same base
	Failures []Failure `json:"failures,omitempty"` // which nodes could not train together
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
	r.Members, r.Joiners = nil, 0
	return r
}

// AssignLanes spreads lanes evenly over members; the first members get one more if the lanes do not
// divide evenly. The examples of a step get shorter from lane to lane, so the lanes are dealt back and
// forth (snake order), from the last member on. Each member's lanes ascend.
func AssignLanes(lanes, members int) [][]int {
	out := make([][]int, members)
	for lane := range lanes {
		round, i := lane/members, lane%members
		if round%2 == 0 && round < lanes/members {
			i = members - 1 - i
		}
		out[i] = append(out[i], lane)
	}
	return out
}

// distributeLanes gives lanes to members by their devices: AssignLanes deals them to each member's first device, then to each
// second one, and so on. So every member gets a lane before any gets two.
func distributeLanes(lanes int, members []Member) {
	var owners []int
	for round, total := 0, devicesOf(members); len(owners) < total; round++ {
		for i, m := range members {
			if round < max(1, m.Devices) {
				owners = append(owners, i)
			}
		}
	}
	for device, own := range AssignLanes(lanes, len(owners)) {
		m := &members[owners[device]]
		m.Lanes = append(m.Lanes, own...)
		slices.Sort(m.Lanes)
	}
}

func devicesOf(members []Member) (n int) {
	for _, m := range members {
		n += max(1, m.Devices)
	}
	return n
}

// Efficiency is the fraction of the time that n nodes spend computing v lanes. In the rest,
// nodes with fewer lanes wait for those with more.
func Efficiency(v, n int) float64 {
	maxLanes := (v + n - 1) / n // lanes of one node
	return float64(v) / float64(n*maxLanes)
}

// ChooseLanes returns a number of lanes for a job of minNodes to maxNodes nodes, between maxNodes and
// 2*maxNodes: the one with the best average Efficiency over these numbers of nodes. If several
// are equal it returns the smallest, because more lanes make a larger batch.
func ChooseLanes(minNodes, maxNodes int) (best int) {
	highest := -1.0
	for v := maxNodes; v <= 2*maxNodes; v++ {
		sum := 0.0
		for n := max(1, minNodes); n <= maxNodes; n++ {
			sum += Efficiency(v, n)
		}
		if sum > highest+1e-9 {
			best, highest = v, sum
		}
	}
	return best
}
