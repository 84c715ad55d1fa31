package roster

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"carillon/job"
)

// Failure records that two nodes could not train together: an all-reduce failed on From, which suspected To.
// Either may be at fault: if a firewall lets only one of them connect, the healthy one may be suspected. Nodes are
// identified by name, because a restarted node has a new id but the same network.
type Failure struct {
	From   string           `json:"from"`
	To     string           `json:"to"`
	Roster job.RosterNumber `json:"roster"` // roster of the last failure
	Time   time.Time        `json:"time"`   // time of the last failure
	Step   uint64           `json:"step"`   // the highest step at that time
	Count  int              `json:"count"`  // number of failures in a row
}

const (
	// After their second failure in a row, two nodes are kept apart for firstPause, and after
	// each further one for twice as long, up to maxPause. A single failure may be just a lost message.
	firstPause = 10 * time.Second
	maxPause   = 10 * time.Minute
	// A failure is forgotten once the two nodes have trained together for calmSteps and calmTime.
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

// keepsApart reports whether the two nodes must not be in one roster now. If the clock was set back to before the
// failure, it returns false, rather than keep them apart for longer.
func (f Failure) keepsApart(now time.Time) bool {
	ago := now.Sub(f.Time)
	return ago >= 0 && ago < f.pause()
}

// isOver reports whether the failure can be forgotten, which takes calmSteps steps and three periods of time: the
// pause for which the two nodes are kept apart, as long again for them to get back into one roster, and calmTime.
func (f Failure) isOver(now time.Time, step uint64) bool {
	return now.Sub(f.Time) > 2*f.pause()+calmTime && step >= f.Step+calmSteps
}

// Failures is a roster's list of failures. A network partition produces one for each pair of nodes across it, so
// the JSON encoding merges the failures that differ only in To.
type Failures []Failure

// mergedFailure encodes a Failure together with others that differ only in To, whose values Also lists.
type mergedFailure struct {
	Failure
	Also []string `json:"also,omitempty"`
}

// MarshalJSON implements json.Marshaler.
func (all Failures) MarshalJSON() ([]byte, error) {
	var merged []mergedFailure
	index := map[Failure]int{}

	for _, f := range all {
		key := f
		key.To = ""
		key.Time = f.Time.UTC()
		if i, ok := index[key]; ok {
			merged[i].Also = append(merged[i].Also, f.To)
			continue
		}

		index[key] = len(merged)
		merged = append(merged, mergedFailure{Failure: f})
	}

	return json.Marshal(merged)
}

// UnmarshalJSON implements json.Unmarshaler.
func (all *Failures) UnmarshalJSON(data []byte) error {
	var merged []mergedFailure
	err := json.Unmarshal(data, &merged)

	*all = nil
	for _, entry := range merged {
		f := entry.Failure
		*all = append(*all, f)

		for _, to := range entry.Also {
			f.To = to
			*all = append(*all, f)
		}
	}
	return err
}

// failureIndex is a list of failures that can be looked up by the names of the two nodes, in either order.
type failureIndex struct {
	all    []Failure
	byPair map[[2]string]int // index into all for each pair of names; built on first use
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

// add adds a failure, or raises its count if the two nodes have failed before. Reports from the same roster count
// only once.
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

// remember records a Failure between each of the failed members and each member that it suspects.
func (v *view) remember(failed []Heartbeat) {
	names := map[job.NodeID]string{}
	for _, m := range v.cur.Members {
		names[m.ID] = m.Name
	}

	for _, hb := range failed {
		for _, id := range hb.Suspects {
			if name, ok := names[id]; ok && id != hb.ID {
				v.failures.add(Failure{
					From:   hb.Name,
					To:     name,
					Roster: v.cur.Number,
					Time:   v.now,
					Step:   v.step,
					Count:  1,
				})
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

// fits reports whether node hb may train with these members, that is, no failure keeps it apart from any of them.
func (v *view) fits(hb Heartbeat, members []Heartbeat) bool {
	return !slices.ContainsFunc(members, func(m Heartbeat) bool {
		_, apart := v.apart(hb.Name, m.Name)
		return apart
	})
}

// maxReasons is the maximum number of reasons that KeptOut lists.
const maxReasons = 4

// KeptOut explains why a ready node is not in cur: it is too slow, or the connection to or from certain members
// fails. It returns "" if there is no such reason.
func KeptOut(now time.Time, cur Roster, hb Heartbeat) string {
	if cur.Has(hb.ID) {
		return ""
	}

	var why []string
	if cur.IsStraggler(hb.Name) {
		why = append(why, "it is too slow to help, and joins again when it is faster")
	}

	for _, link := range BrokenLinks(now, cur, hb) {
		if len(why) == maxReasons {
			why = append(why, "and more")
			break
		}
		why = append(why, link.String())
	}
	return strings.Join(why, "; ")
}
