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

// Pace is how long one device of a node computes, in seconds. All cores of a CPU count as one device. Zero: not measured.
type Pace struct {
	Lane  float64 `json:"lane"`  // for a lane
	Token float64 `json:"token"` // for a token of a lane's batch, with padding
}

func (p Pace) isKnown() bool { return p.Lane > 0 && p.Token > 0 }

// Two paces count as equal within a factor of equalPace, and within equalLane for a lane.
const (
	equalPace = 1.25
	equalLane = 10 * time.Millisecond
)

// relativeTo returns how many times as long p takes as another pace. Lanes differ in length, and a device's time lies between
// being constant and being proportional to that. So only the difference that both measures show counts.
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

// IsMuchSlowerThan reports whether a node of another pace should replace one of this pace.
func (p Pace) IsMuchSlowerThan(other Pace) bool { return p.relativeTo(other) >= largeGain }

// typicalPace returns the median pace of some nodes; of two, the faster one's.
func typicalPace(nodes []Heartbeat) Pace {
	var known []Pace
	for _, b := range nodes {
		if b.Pace.isKnown() {
			known = append(known, b.Pace)
		}
	}
	if len(known) == 0 {
		return Pace{}
	}
	slices.SortFunc(known, func(a, b Pace) int { return cmp.Compare(a.Lane, b.Lane) })
	return known[(len(known)-1)/2]
}

// Balance remembers the changes of the roster that were made for speed.
type Balance struct {
	Time       time.Time `json:"time"`                 // of the last one
	Count      int       `json:"count"`                // how many there were, each within calmBalance of the one before
	Stragglers []string  `json:"stragglers,omitempty"` // the names of the nodes that are spares because they did not help
}

const (
	// A change must shorten the step by smallGain. Unless it does so by largeGain, it waits for a pause, which
	// doubles with each change from firstPause to maxPause. A node that was too slow always waits for that pause.
	smallGain = 1.1
	largeGain = 1.5
	// calmBalance is the time without a change after which the pause is short again.
	calmBalance = time.Hour
)

// isPaused reports whether the last change was too recent for another one.
func (b Balance) isPaused(now time.Time) bool {
	ago := now.Sub(b.Time)
	return b.Count > 0 && ago >= 0 && ago < backOff(b.Count-1)
}

// IsStraggler reports whether the node of this name is a spare because it was too slow to help.
func (r Roster) IsStraggler(name string) bool { return slices.Contains(r.Balance.Stragglers, name) }

// withLanes returns nodes as members, with their lanes. Lanes take memory, so none gets more than each of MinNodes would.
func (v *view) withLanes(nodes []Heartbeat) []Member {
	workers := make([]worker, len(nodes))
	typical := typicalPace(nodes)
	for i, b := range nodes {
		workers[i] = worker{devices: max(1, b.Devices), slowness: b.Pace.relativeTo(typical)}
	}
	limit := ceilDiv(v.policy.Lanes, min(v.minMembers(), len(nodes)))
	members := make([]Member, len(nodes))
	for i, lanes := range deal(v.policy.Lanes, limit, workers) {
		b := nodes[i]
		members[i] = Member{ID: b.ID, Name: b.Name, Addr: b.Addr, Devices: b.Devices, Lanes: lanes}
	}
	return members
}

// stepTime returns the seconds that the slowest of some members would compute in a step.
func (v *view) stepTime(members []Member) (seconds float64) {
	for _, m := range members {
		b := v.byID[m.ID]
		m.Devices = b.Devices
		seconds = max(seconds, float64(m.Rounds())*b.Pace.relativeTo(v.typical)*v.typical.Lane)
	}
	return seconds
}

// rebalance makes a planned roster if the living members would be faster with other lanes. Those without any become spares.
func (v *view) rebalance() (Roster, string) {
	if v.planned || !v.typical.isKnown() {
		return v.cur, ""
	}
	helping, slow, replacements := v.splitOffSlow()
	before := v.stepTime(v.cur.Members)
	after := v.stepTime(v.withLanes(helping))
	afterJoins := v.stepTime(v.withLanes(slices.Concat(helping, replacements)))
	isBetter := before >= smallGain*after || len(slow) > 0 && afterJoins <= before
	if before < largeGain*after && (!isBetter || v.cur.Balance.isPaused(v.now)) {
		return v.cur, ""
	}
	why := fmt.Sprintf("lanes follow the measured speed, %.3g s a step for %.3g s", min(after, afterJoins), before)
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

// splitOffSlow divides the living members into those that stay and those that become spares. A member becomes one if it
// would get no lane, or if it is slow and takes the place of a spare that may be faster. Those spares are the replacements.
func (v *view) splitOffSlow() (helping, slow, replacements []Heartbeat) {
	var spares []Heartbeat
	if len(v.alive) == v.maxMembers() {
		spares = slices.DeleteFunc(v.candidates(), func(b Heartbeat) bool { return v.cur.IsStraggler(b.Name) || !v.fits(b, v.alive) })
		slices.SortFunc(spares, func(a, b Heartbeat) int {
			return cmp.Compare(a.Pace.relativeTo(v.typical), b.Pace.relativeTo(v.typical))
		})
	}
	for i, m := range v.withLanes(v.alive) {
		b := v.alive[i]
		mayGo := len(v.alive)-len(slow) > v.minMembers()
		isReplaceable := len(slow) < len(spares) && b.Pace.IsMuchSlowerThan(v.typical)
		if mayGo && (len(m.Lanes) == 0 || isReplaceable) {
			slow = append(slow, b)
		} else {
			helping = append(helping, b)
		}
	}
	return helping, slow, spares[:min(len(slow), len(spares))]
}

// helps reports whether a node may join the living members, as far as its speed goes.
func (v *view) helps(b Heartbeat) bool {
	if !v.cur.IsStraggler(b.Name) {
		return true
	}
	if v.cur.Balance.isPaused(v.now) {
		return false
	}
	if !b.Pace.isKnown() { // it has been restarted
		return true
	}
	with := v.withLanes(append(slices.Clone(v.alive), b))
	return v.stepTime(v.withLanes(v.alive)) >= smallGain*v.stepTime(with)
}

func namesOf(nodes []Heartbeat) (names []string) {
	for _, b := range nodes {
		names = append(names, b.Name)
	}
	return names
}
