package roster

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"carillon/job"
)

// Failure remembers two nodes that could not train together: a sum failed on From, which
// suspected To. It does not say which of the two is at fault: if a firewall lets only one of
// them connect, the healthy one may be suspected. It has names, not ids, because a restarted
// node has a new id and the same network.
type Failure struct {
	From   string           `json:"from"`
	To     string           `json:"to"`
	Roster job.RosterNumber `json:"roster"` // the last one on which they failed
	Time   time.Time        `json:"time"`   // when that was
	Step   uint64           `json:"step"`   // the highest step at that time
	Count  int              `json:"count"`  // how often they failed in a row
}

const (
	// After their second failure in a row, two nodes are kept apart for firstPause, and after
	// each further one for twice as long, up to maxPause. The first may be a lost message.
	firstPause = 10 * time.Second
	maxPause   = 10 * time.Minute
	// Two nodes that have trained together for calmSteps and calmTime since then start with a clean record.
	calmSteps = 20
	calmTime  = time.Minute
)

// pause returns how long the two nodes are kept apart.
func (f Failure) pause() time.Duration {
	if f.Count < 2 {
		return 0
	}
	return min(maxPause, firstPause<<min(f.Count-2, 10))
}

// keepsApart reports whether the two nodes must not be in one roster now. A clock that was
// set back ends the pause.
func (f Failure) keepsApart(now time.Time) bool {
	ago := now.Sub(f.Time)
	return ago >= 0 && ago < f.pause()
}

// isOver reports whether the failure no longer counts. The nodes may need a while to come
// together again after the pause.
func (f Failure) isOver(now time.Time, step uint64) bool {
	return now.Sub(f.Time) > 2*f.pause()+calmTime && step >= f.Step+calmSteps
}

func (f Failure) isBetween(a, b string) bool {
	return f.From == a && f.To == b || f.From == b && f.To == a
}

// withFailure adds a failure, or counts it if the two nodes have failed before. Both may
// report it, which counts once.
func withFailure(all []Failure, f Failure) []Failure {
	i := slices.IndexFunc(all, func(old Failure) bool { return old.isBetween(f.From, f.To) })
	switch {
	case i < 0:
		return append(all, f)
	case all[i].Roster != f.Roster:
		f.Count = all[i].Count + 1
		all[i] = f
	}
	return all
}

// remember adds what the members report on which a sum of cur failed.
func (v *view) remember(failed []Heartbeat) {
	for _, b := range failed {
		for _, id := range b.Suspects {
			if r := v.cur.Rank(id); r >= 0 && id != b.ID {
				f := Failure{From: b.Name, To: v.cur.Members[r].Name, Roster: v.cur.Number, Time: v.now, Step: v.step, Count: 1}
				v.failures = withFailure(v.failures, f)
			}
		}
	}
}

// apart returns the failure that keeps two nodes apart now, if there is one.
func (v *view) apart(a, b string) (f Failure, ok bool) {
	i := slices.IndexFunc(v.failures, func(f Failure) bool { return f.isBetween(a, b) && f.keepsApart(v.now) })
	if i < 0 {
		return f, false
	}
	return v.failures[i], true
}

// fits reports whether a node may train with all these members.
func (v *view) fits(b Heartbeat, members []Heartbeat) bool {
	return !slices.ContainsFunc(members, func(m Heartbeat) bool {
		_, apart := v.apart(b.Name, m.Name)
		return apart
	})
}

// compatible returns the largest set of nodes of which no two are kept apart. So the node
// that fails with most others stays out. Of two that fail only with each other it is the
// last, which is the newest.
func (v *view) compatible(nodes []Heartbeat) []Heartbeat {
	if !slices.ContainsFunc(v.failures, func(f Failure) bool { return f.keepsApart(v.now) }) {
		return nodes
	}
	apart := make(pairs, len(nodes))
	all := make([]int, len(nodes))
	recent := make([]int, len(nodes))
	for i, a := range nodes {
		all[i] = i
		apart[i] = make([]bool, len(nodes))
		for j, b := range nodes {
			_, apart[i][j] = v.apart(a.Name, b.Name)
			if v.failedNow(a.Name, b.Name) {
				recent[i]++
			}
		}
	}
	branches := maxBranches
	var out []Heartbeat
	for _, i := range apart.largest(all, recent, &branches) {
		out = append(out, nodes[i])
	}
	return out
}

// failedNow reports whether two nodes have failed together on the current roster.
func (v *view) failedNow(a, b string) bool {
	return slices.ContainsFunc(v.failures, func(f Failure) bool { return f.isBetween(a, b) && f.Roster == v.cur.Number })
}

// pairs records for each pair of nodes, by index, whether they are kept apart.
type pairs [][]bool

// maxBranches limits the search for the largest set. After that, the node with most pairs is
// left out each time, which gives nearly as large a set.
const maxBranches = 1000

// largest returns the largest subset of nodes without a pair. Either the node with most pairs
// stays out, or all its partners do. If several have as many, it is the one with most recent
// failures: a node that reaches nobody must not drive out one after another.
func (p pairs) largest(nodes, recent []int, branches *int) []int {
	worst, most := -1, 0
	for _, i := range nodes {
		n := 0
		for _, j := range nodes {
			if p[i][j] {
				n++
			}
		}
		if n > 0 && (n > most || n == most && recent[i] >= recent[worst]) {
			worst, most = i, n
		}
	}
	if worst < 0 {
		return nodes
	}
	*branches--
	rest := p.largest(without(nodes, func(i int) bool { return i == worst }), recent, branches)
	if most == 1 || *branches < 0 {
		return rest
	}
	if with := p.largest(without(nodes, func(i int) bool { return p[worst][i] }), recent, branches); len(with) > len(rest) {
		return with
	}
	return rest
}

func without(nodes []int, out func(int) bool) []int {
	return slices.DeleteFunc(slices.Clone(nodes), out)
}

// KeptOut says why a node that is ready stays outside cur: which members it cannot reach, or cannot
// be reached by, and at which address. It returns "" if there is no such reason.
func KeptOut(now time.Time, cur Roster, b Heartbeat) string {
	if cur.Has(b.ID) {
		return ""
	}
	var why []string
	for _, m := range cur.Members {
		if slices.Contains(b.Unreachable, m.ID) {
			why = append(why, fmt.Sprintf("this node gets no answer from %s at %s", m.Name, m.Addr))
		}
	}
	for _, f := range cur.Failures {
		if !f.keepsApart(now) {
			continue
		}
		until := f.Time.Add(f.pause()).UTC().Format(time.TimeOnly)
		for _, m := range cur.Members {
			switch {
			case f.To == b.Name && f.From == m.Name:
				why = append(why, fmt.Sprintf("%s got no valid answer from this node at %s; next try at %s UTC", m.Name, b.Addr, until))
			case f.From == b.Name && f.To == m.Name:
				why = append(why, fmt.Sprintf("this node got no valid answer from %s at %s; next try at %s UTC", m.Name, m.Addr, until))
			}
		}
	}
	return strings.Join(why, "; ")
}
