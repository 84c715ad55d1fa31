package roster

import (
	"encoding/json"
	"fmt"
	"iter"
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
	return backOff(f.Count - 2)
}

// backOff returns firstPause, doubled n times, up to maxPause.
func backOff(n int) time.Duration { return min(maxPause, firstPause<<min(n, 10)) }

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

// Failures are those of a roster. A split network has one for each pair of nodes across the split, so JSON has one element
// for all that differ only in To.
type Failures []Failure

// failureGroup is a Failure, and more of the same with these nodes as To.
type failureGroup struct {
	Failure
	Also []string `json:"also,omitempty"`
}

// MarshalJSON implements json.Marshaler.
func (all Failures) MarshalJSON() ([]byte, error) {
	var groups []failureGroup
	index := map[Failure]int{}
	for _, f := range all {
		key := f
		key.To, key.Time = "", f.Time.UTC()
		if i, ok := index[key]; ok {
			groups[i].Also = append(groups[i].Also, f.To)
			continue
		}
		index[key] = len(groups)
		groups = append(groups, failureGroup{Failure: f})
	}
	return json.Marshal(groups)
}

// UnmarshalJSON implements json.Unmarshaler.
func (all *Failures) UnmarshalJSON(data []byte) error {
	var groups []failureGroup
	err := json.Unmarshal(data, &groups)
	*all = nil
	for _, g := range groups {
		for _, g.To = range append([]string{g.To}, g.Also...) {
			*all = append(*all, g.Failure)
		}
	}
	return err
}

// failureIndex finds the failure of two nodes.
type failureIndex struct {
	all    []Failure
	byPair map[[2]string]int // indices of all; made when it is first needed
}

func pairOf(a, b string) [2]string { return [2]string{min(a, b), max(a, b)} }

// between returns the failure of two nodes, or nil.
func (x *failureIndex) between(a, b string) *Failure {
	if x.byPair == nil {
		x.byPair = make(map[[2]string]int, len(x.all))
		for i, f := range x.all {
			x.byPair[pairOf(f.From, f.To)] = i
		}
	}
	if i, ok := x.byPair[pairOf(a, b)]; ok {
		return &x.all[i]
	}
	return nil
}

// add adds a failure, or counts it if the two nodes have failed before. Both may report it, which counts once.
func (x *failureIndex) add(f Failure) {
	switch old := x.between(f.From, f.To); {
	case old == nil:
		x.byPair[pairOf(f.From, f.To)] = len(x.all)
		x.all = append(x.all, f)
	case old.Roster != f.Roster:
		f.Count = old.Count + 1
		*old = f
	}
}

// remember adds what the members report on which a sum of cur failed.
func (v *view) remember(failed []Heartbeat) {
	names := map[job.NodeID]string{}
	for _, m := range v.cur.Members {
		names[m.ID] = m.Name
	}
	for _, b := range failed {
		for _, id := range b.Suspects {
			if name, ok := names[id]; ok && id != b.ID {
				v.failures.add(Failure{From: b.Name, To: name, Roster: v.cur.Number, Time: v.now, Step: v.step, Count: 1})
			}
		}
	}
}

// apart returns the failure that keeps two nodes apart now, if there is one.
func (v *view) apart(a, b string) (_ Failure, ok bool) {
	if f := v.failures.between(a, b); f != nil && f.keepsApart(v.now) {
		return *f, true
	}
	return Failure{}, false
}

// fits reports whether a node may train with all these members.
func (v *view) fits(b Heartbeat, members []Heartbeat) bool {
	return !slices.ContainsFunc(members, func(m Heartbeat) bool {
		_, apart := v.apart(b.Name, m.Name)
		return apart
	})
}

// maxReasons is how many reasons KeptOut gives.
const maxReasons = 4

// KeptOut says why a node that is ready stays outside cur: which members it cannot reach, or cannot
// be reached by, and at which address; or that it is too slow. It returns "" if there is no such reason.
func KeptOut(now time.Time, cur Roster, b Heartbeat) string {
	if cur.Has(b.ID) {
		return ""
	}
	var why []string
	for reason := range reasonsToStayOut(now, cur, b) {
		if len(why) == maxReasons {
			return strings.Join(why, "; ") + "; and more"
		}
		why = append(why, reason)
	}
	return strings.Join(why, "; ")
}

func reasonsToStayOut(now time.Time, cur Roster, b Heartbeat) iter.Seq[string] {
	return func(yield func(string) bool) {
		if cur.IsStraggler(b.Name) && !yield("it is too slow to help, and joins again when it is faster") {
			return
		}
		for _, m := range cur.Members {
			if slices.Contains(b.Unreachable, m.ID) && !yield(fmt.Sprintf("this node gets no answer from %s at %s", m.Name, m.Addr)) {
				return
			}
		}
		for i := range cur.Failures {
			if why := cur.Failures[i].keepsOut(now, cur, b); why != "" && !yield(why) {
				return
			}
		}
	}
}

// keepsOut says how the failure keeps a node out of a roster, or "" if it does not.
func (f *Failure) keepsOut(now time.Time, cur Roster, b Heartbeat) string {
	if f.From != b.Name && f.To != b.Name || !f.keepsApart(now) {
		return ""
	}
	until := f.Time.Add(f.pause()).UTC().Format(time.TimeOnly)
	for _, m := range cur.Members {
		switch {
		case f.To == b.Name && f.From == m.Name:
			return fmt.Sprintf("%s got no valid answer from this node at %s; next try at %s UTC", m.Name, b.Addr, until)
		case f.From == b.Name && f.To == m.Name:
			return fmt.Sprintf("this node got no valid answer from %s at %s; next try at %s UTC", m.Name, m.Addr, until)
		}
	}
	return ""
}
