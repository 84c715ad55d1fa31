package steptime

import (
	"slices"

	"carillon/engine"
	"carillon/model/cost"
	"carillon/train/roster"
)

// lane is a lane's cost, with the seconds that a device takes for each gradient bucket.
type lane struct {
	cost.Lane
	forward, backward []float64
}

func (r rates) lane(c cost.Lane) lane {
	l := lane{Lane: c}
	for _, b := range c.Buckets {
		l.forward = append(l.forward, r.device(b.Forward))
		l.backward = append(l.backward, r.device(b.Backward))
	}
	return l
}

func (l lane) seconds() float64 { return sum(l.forward) + sum(l.backward) }

// place returns the lanes of each device that has any, as packages roster and engine assign them.
func (r rates) place(j Job, lanes []lane) (devices [][]lane) {
	for _, ofMachine := range roster.AssignLanesToMachines(len(lanes), r.machines, r.devices) {
		placed := make([][]lane, min(r.devices, len(ofMachine)))
		seconds := make([]float64, len(placed))

		for i, number := range ofMachine {
			device := slices.Index(seconds, slices.Min(seconds)) // the next device that is free
			if j.Memory.LaneResidency(j.Settings) != engine.KeepsNothing {
				device = snake(i, len(placed))
			}

			placed[device] = append(placed[device], lanes[number])
			seconds[device] += lanes[number].seconds()
		}
		devices = append(devices, placed...)
	}
	return devices
}

// runsAhead reports whether the lanes of a device run ahead, if it has the given number.
func (r rates) runsAhead(j Job, lanes int) bool {
	var stateBytes int64
	if j.stateOnDevices {
		stateBytes = j.stateMemory(r.devices).BesideLanes()
	}
	return j.Memory.RunsAhead(j.Settings, lanes, j.DeviceMemory, stateBytes)
}

// overlapping returns the part of a device's buckets that overlaps with the update and the all-reduce. If its lanes run ahead, that
// is only the first lane's forward pass, and the last lane's backward pass.
func (r rates) overlapping(j Job, lanes []lane, buckets []stages) []stages {
	if !r.runsAhead(j, len(lanes)) {
		return buckets
	}

	buckets = slices.Clone(buckets)
	for i := range buckets {
		last := r.stages(j, i, lanes[len(lanes)-1:])
		buckets[i].forward = lanes[0].forward[i]
		buckets[i].backward = last.backward
		buckets[i].blockingCopies = last.blockingCopies
	}
	return buckets
}

// snake returns element i of the sequence 0, 1, ..., n-1, n-1, ..., 0, 0, 1, ...
func snake(i, n int) int {
	i %= 2 * n
	return min(i, 2*n-1-i)
}

func sum(values []float64) (total float64) {
	for _, x := range values {
		total += x
	}
	return total
}
