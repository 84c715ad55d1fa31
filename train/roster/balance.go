package roster

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// This file gives faster nodes more lanes (cluster/PROTOCOL.md#lanes-follow-the-measured-speed).

// Pace is the compute time of one device of a node. All cores of a CPU count as one device. The zero value means
// that the pace has not been measured.
type Pace struct {
	Lane  float64 `json:"lane"`  // seconds per lane
	Token float64 `json:"token"` // seconds per token, including padding
}

func (p Pace) isKnown() bool { return p.Lane > 0 && p.Token > 0 }

// Two paces count as equal if they are within a factor of equalPace, or if their times per lane differ by less
// than equalLane.
const (
	equalPace = 1.25
	equalLane = 10 * time.Millisecond
)

// relativeTo returns how many times slower p is than other, or 1 if they count as equal or one is unknown.
//
// The two nodes were measured on lanes of different lengths. A device's time may be independent of that length,
// proportional to it, or anything between, so neither the time per lane nor the time per token is fair by itself.
// Both ratios are therefore computed, and the one closer to 1 is used. If they disagree about which node is slower,
// the result is 1. Taking the median of the two ratios and 1 does just that.
func (p Pace) relativeTo(other Pace) float64 {
	if !p.isKnown() || !other.isKnown() || math.Abs(p.Lane-other.Lane) < equalLane.Seconds() {
		return 1
	}

	ratios := []float64{p.Lane / other.Lane, p.Token / other.Token, 1}
	slices.Sort(ratios)
	if median := ratios[1]; median > equalPace || median < 1/equalPace {
		return min(max(median, 1e-6), 1e6)
	}
	return 1
}

// IsMuchSlowerThan reports whether p is so slow that a node with the other pace should replace it.
func (p Pace) IsMuchSlowerThan(other Pace) bool { return p.relativeTo(other) >= largeGain }

// typicalPace returns the median of the nodes' known paces. Of two middle values, it returns the faster.
func typicalPace(nodes []Heartbeat) Pace {
	var known []Pace
	for _, hb := range nodes {
		if hb.Pace.isKnown() {
			known = append(known, hb.Pace)
		}
	}
	if len(known) == 0 {
		return Pace{}
	}

	slices.SortFunc(known, func(a, b Pace) int { return cmp.Compare(a.Lane, b.Lane) })
	return known[(len(known)-1)/2]
}

// Balance records when the lanes were last reassigned to match the nodes' speeds, so that this is not done too often.
type Balance struct {
	Time       time.Time `json:"time"`                 // time of the last change
	Count      int       `json:"count"`                // number of changes in a row, each within calmBalance of the previous one
	Stragglers []string  `json:"stragglers,omitempty"` // names of the nodes that are spares because they were too slow
}

const (
	// Lanes are reassigned at once if that speeds up a step by a factor of largeGain. A speedup of only smallGain
	// must wait for a back-off period, which doubles with each reassignment. A node that was left out for being too
	// slow always waits for that period before it rejoins.
	smallGain = 1.1
	largeGain = 1.5
	// calmBalance is the time without a change after which the back-off is reset.
	calmBalance = time.Hour
)

// isPaused reports whether the last change was too recent for another one.
func (b Balance) isPaused(now time.Time) bool {
	ago := now.Sub(b.Time)
	return b.Count > 0 && ago >= 0 && ago < backOff(b.Count-1)
}

// IsStraggler reports whether the node of this name is a spare because it was too slow to help.
func (r Roster) IsStraggler(name string) bool { return slices.Contains(r.Balance.Stragglers, name) }

// withLanes assigns the lanes to the nodes by their speed, and returns the nodes as members. Each lane takes memory,
// so even a very fast node gets no more lanes than if they were divided evenly among MinNodes nodes.
func (v *view) withLanes(nodes []Heartbeat) []Member {
	workers := make([]worker, len(nodes))
	typical := typicalPace(nodes)
	for i, hb := range nodes {
		workers[i] = worker{devices: max(1, hb.Devices), slowness: hb.Pace.relativeTo(typical)}
	}

	limit := ceilDiv(v.policy.Lanes, min(v.minMembers(), len(nodes)))
	members := make([]Member, len(nodes))
	for i, lanes := range deal(v.policy.Lanes, limit, workers) {
		hb := nodes[i]
		members[i] = Member{ID: hb.ID, Name: hb.Name, Addr: hb.Addr, Devices: hb.Devices, Lanes: lanes}
	}
	return members
}

// stepTime estimates the seconds of computation in a step with these members, which is the time of the slowest one.
func (v *view) stepTime(members []Member) (seconds float64) {
	for _, m := range members {
		hb := v.byID[m.ID]
		m.Devices = hb.Devices
		seconds = max(seconds, float64(m.Rounds())*hb.Pace.relativeTo(v.typical)*v.typical.Lane)
	}
	return seconds
}

// rebalance makes a planned roster if reassigning the lanes would speed up the step. Members that would get no
// lane become spares.
func (v *view) rebalance() (Roster, string) {
	if v.planned || !v.typical.isKnown() {
		return v.cur, ""
	}

	helping, slow, replacements := v.splitOffSlow()
	currentTime := v.stepTime(v.cur.Members)
	newTime := v.stepTime(v.withLanes(helping))
	timeAfterJoins := v.stepTime(v.withLanes(slices.Concat(helping, replacements)))

	// A large gain is taken at once. A modest one must be worth a change, and waits for the end of the back-off.
	gainIsModest := currentTime < largeGain*newTime
	if gainIsModest {
		replacingHelps := len(slow) > 0 && timeAfterJoins <= currentTime
		isWorthwhile := currentTime >= smallGain*newTime || replacingHelps
		if !isWorthwhile || v.cur.Balance.isPaused(v.now) {
			return v.cur, ""
		}
	}

	why := fmt.Sprintf("lanes follow the measured speed, %.3g s a step for %.3g s", min(newTime, timeAfterJoins), currentTime)
	if len(slow) > 0 {
		why += "; too slow to help: " + strings.Join(namesOf(slow), ", ")
	}

	r := v.newRoster(helping, why)
	r.Kind = Planned
	r.Balance = Balance{Time: v.now, Count: 1, Stragglers: append(r.Balance.Stragglers, namesOf(slow)...)}
	if v.now.Sub(v.cur.Balance.Time) < calmBalance {
		r.Balance.Count += v.cur.Balance.Count
	}

	return r, r.Reason
}

// splitOffSlow divides the living members into those that stay (helping) and those that become spares (slow). A
// member becomes a spare if it would get no lane. It also does if it is much slower than the median member, and the
// roster is full while another node waits for a place. Those waiting nodes are returned as replacements.
func (v *view) splitOffSlow() (helping, slow, replacements []Heartbeat) {
	var spares []Heartbeat
	if len(v.alive) == v.maxMembers() {
		spares = slices.DeleteFunc(v.candidates(), func(hb Heartbeat) bool {
			return v.cur.IsStraggler(hb.Name) || !v.fits(hb, v.alive)
		})
		slices.SortFunc(spares, func(a, b Heartbeat) int {
			return cmp.Compare(a.Pace.relativeTo(v.typical), b.Pace.relativeTo(v.typical))
		})
	}

	for i, m := range v.withLanes(v.alive) {
		hb := v.alive[i]
		mayGo := len(v.alive)-len(slow) > v.minMembers()
		isReplaceable := len(slow) < len(spares) && hb.Pace.IsMuchSlowerThan(v.typical)
		if mayGo && (len(m.Lanes) == 0 || isReplaceable) {
			slow = append(slow, hb)
		} else {
			helping = append(helping, hb)
		}
	}

	return helping, slow, spares[:min(len(slow), len(spares))]
}

// helps reports whether a node is fast enough to join the living members.
func (v *view) helps(hb Heartbeat) bool {
	if !v.cur.IsStraggler(hb.Name) {
		return true
	}
	if v.cur.Balance.isPaused(v.now) {
		return false
	}
	// A node that was measured as too slow, but now reports no pace, has been restarted. Give it a new chance.
	if !hb.Pace.isKnown() {
		return true
	}

	enlarged := v.withLanes(append(slices.Clone(v.alive), hb))
	return v.stepTime(v.withLanes(v.alive)) >= smallGain*v.stepTime(enlarged)
}

func namesOf(nodes []Heartbeat) (names []string) {
	for _, hb := range nodes {
		names = append(names, hb.Name)
	}
	return names
}
