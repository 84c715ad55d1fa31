package roster

import (
	"cmp"
	"fmt"
	"slices"
)

// AssignLanes spreads lanes evenly over members; the first members get one more if the lanes do not
// divide evenly. Each member's lanes ascend.
func AssignLanes(lanes, members int) [][]int { return AssignLanesToMachines(lanes, members, 1) }

// AssignLanesToMachines spreads lanes over equally fast members, each of which has the given number of devices.
func AssignLanesToMachines(lanes, members, devices int) [][]int {
	equal := worker{devices: devices, slowness: 1}
	return deal(lanes, lanes, slices.Repeat([]worker{equal}, members))
}

// worker holds the properties of a member that determine its lanes.
type worker struct {
	devices  int
	slowness float64 // time per lane, relative to a typical member
}

// slot is a device of a worker.
type slot struct {
	worker int
	lanes  int
}

// slowMargin exaggerates the time of a slow worker, so that it gets a lane only if that clearly helps.
const slowMargin = 1.1

// deal assigns the lanes to the workers, at most limit to each. Each lane goes to the device that would finish it
// first. The examples of a step get shorter from lane to lane, so equal devices take turns in snake order to
// even out their work: three devices get the lanes in the order 2, 1, 0, 0, 1, 2.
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

	for lane := 0; lane < lanes; {
		// Each of the devices that tie for the earliest finish gets one lane in this round.
		earliest := slices.MinFunc(slots, func(a, b *slot) int { return cmp.Compare(finish(a), finish(b)) })
		earliestFinish := finish(earliest)
		round := slices.DeleteFunc(slices.Clone(slots), func(s *slot) bool { return finish(s) > earliestFinish })

		// Reverse every other round, for the snake order. A final round with too few lanes for all devices is never
		// reversed, so that the leftover lanes go to the first workers.
		isComplete := len(round) <= lanes-lane
		if round[0].lanes%2 == 0 && isComplete {
			slices.Reverse(round)
		}

		for _, s := range round {
			if lane < lanes && !isFull(s) {
				out[s.worker] = append(out[s.worker], lane)
				s.lanes++
				lane++
			}
		}

		slots = slices.DeleteFunc(slots, isFull)
	}

	return out
}

// slotsOf lists the first device of every worker, then the second device of every worker, and so on. This order gives
// every one of several equal workers a lane before any of them gets two.
func slotsOf(workers []worker) (slots []*slot) {
	maxDevices := 0
	for _, w := range workers {
		maxDevices = max(maxDevices, w.devices)
	}

	for device := range maxDevices {
		for i, w := range workers {
			if device < w.devices {
				slots = append(slots, &slot{worker: i})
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

// efficiency returns the mean utilization of equally fast nodes, of which those with fewer lanes wait for the others.
// For example, 4 lanes on 3 nodes take as long as 6 would, so the efficiency is 4/6.
func efficiency(lanes, nodes int) float64 {
	lanesPerNode := ceilDiv(lanes, nodes)
	return float64(lanes) / float64(nodes*lanesPerNode)
}

// ChooseLanes returns a number of lanes for a job of minNodes to maxNodes nodes, between maxNodes and
// 2*maxNodes: the one with the best average efficiency over these numbers of nodes. If several
// are equal it returns the smallest, because more lanes make a larger batch.
func ChooseLanes(minNodes, maxNodes int) (best int) {
	highest := -1.0
	for lanes := maxNodes; lanes <= 2*maxNodes; lanes++ {
		sum := 0.0
		for n := max(1, minNodes); n <= maxNodes; n++ {
			sum += efficiency(lanes, n)
		}

		if sum > highest+1e-9 {
			best = lanes
			highest = sum
		}
	}
	return best
}

// Advice returns a hint if fewer nodes or devices would compute the lanes just as fast, and otherwise "".
func Advice(lanes int, members []Member) string {
	n := devicesOf(members)
	what := "devices"
	if n == len(members) {
		what = "nodes"
	}
	if n < 1 || lanes < 1 {
		return ""
	}

	lanesPerDevice := ceilDiv(lanes, n)
	if enough := ceilDiv(lanes, lanesPerDevice); enough < n {
		return fmt.Sprintf("%d lanes on %d %s: no faster than %d", lanes, n, what, enough)
	}
	return ""
}

// Devices returns how many devices the members have. A node on a CPU counts as one.
func (r Roster) Devices() int { return devicesOf(r.Members) }

// MaxMembers returns the size of a job's largest roster. It is at most lanes, because each member needs a lane, and
// at most maxNodes, unless that is 0.
func MaxMembers(lanes, maxNodes int) int { return min(cmp.Or(maxNodes, lanes), lanes) }
