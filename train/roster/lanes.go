package roster

import (
	"cmp"
	"fmt"
	"slices"
)

// AssignLanes spreads lanes evenly over members; the first members get one more if the lanes do not
// divide evenly. Each member's lanes ascend.
func AssignLanes(lanes, members int) [][]int {
	return deal(lanes, lanes, slices.Repeat([]worker{{devices: 1, slowness: 1}}, members))
}

// worker is a member, as far as its lanes depend on it.
type worker struct {
	devices  int
	slowness float64 // its time for a lane, relative to a typical member's
}

// slot is a device of a worker.
type slot struct {
	worker int
	lanes  int
}

// slowMargin makes a slow worker count as slower still. It gets a lane only if that clearly helps.
const slowMargin = 1.1

// deal returns the lanes of each worker, at most limit. Each lane goes to the device that would finish it first. The examples
// of a step get shorter from lane to lane, so equal devices take turns back and forth (snake order), from the last one on.
func deal(lanes, limit int, workers []worker) [][]int {
	out := make([][]int, len(workers))
	slots := slotsOf(workers)
	finish := func(s *slot) float64 {
		slowness := workers[s.worker].slowness
		if slowness > 1 {
			slowness *= slowMargin
		}
		return float64(s.lanes+1) * slowness
	}
	isFull := func(s *slot) bool { return len(out[s.worker]) >= limit }
	for lane := 0; lane < lanes; slots = slices.DeleteFunc(slots, isFull) {
		first := finish(slices.MinFunc(slots, func(a, b *slot) int { return cmp.Compare(finish(a), finish(b)) }))
		round := slices.DeleteFunc(slices.Clone(slots), func(s *slot) bool { return finish(s) > first })
		if round[0].lanes%2 == 0 && len(round) <= lanes-lane {
			slices.Reverse(round)
		}
		for _, s := range round {
			if lane < lanes && !isFull(s) {
				out[s.worker] = append(out[s.worker], lane)
				s.lanes++
				lane++
			}
		}
	}
	return out
}

// slotsOf lists each worker's first device, then each second one, and so on. So among equal workers, every one gets a lane
// before any gets two.
func slotsOf(workers []worker) (slots []*slot) {
	for device, more := 0, true; more; device++ {
		more = false
		for i, w := range workers {
			if device < w.devices {
				slots = append(slots, &slot{worker: i})
				more = true
			}
		}
	}
	return slots
}

// Rounds returns how many lanes the member's busiest device computes in a step.
func (m Member) Rounds() int { return ceilDiv(len(m.Lanes), max(1, m.Devices)) }

func ceilDiv(a, b int) int { return (a + b - 1) / b }

func devicesOf(members []Member) (n int) {
	for _, m := range members {
		n += max(1, m.Devices)
	}
	return n
}

// Efficiency is the fraction of the time that n nodes spend computing v lanes. In the rest,
// nodes with fewer lanes wait for those with more.
func Efficiency(v, n int) float64 {
	maxLanes := ceilDiv(v, n) // lanes of one node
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
			best = v
			highest = sum
		}
	}
	return best
}

// Advice returns a hint if fewer nodes or devices than the members have would be just as fast for v lanes, else "".
func Advice(v int, members []Member) string {
	n := devicesOf(members)
	what := "devices"
	if n == len(members) {
		what = "nodes"
	}
	if n < 1 || v < 1 {
		return ""
	}
	maxLanes := ceilDiv(v, n) // lanes of one node
	if enough := ceilDiv(v, maxLanes); enough < n {
		return fmt.Sprintf("%d lanes on %d %s: no faster than %d", v, n, what, enough)
	}
	return ""
}

// Devices returns how many devices the members have. A node on a CPU counts as one.
func (r Roster) Devices() int { return devicesOf(r.Members) }

// MaxMembers returns the size of a job's largest roster: each member needs a lane. A maxNodes of 0 means no other limit.
func MaxMembers(lanes, maxNodes int) int { return min(cmp.Or(maxNodes, lanes), lanes) }
