package steptime

import (
	"slices"

	"carillon/backend/offload"
	"carillon/engine"
	"carillon/model/cost"
)

// offloading is what a device copies in a step because its memory is too small.
type offloading struct {
	forward, backward traffic // with the host
	peerBytes         float64 // frozen weights from the other devices, in both passes; the waits for them are part of the above
}

// traffic is a number of bytes, and the seconds for which a device waits for them.
type traffic struct {
	bytes, wait float64
}

// offloading follows the order of eviction in package offload: weights that other devices own go first, then saved
// activations, and then other weights.
func (r rates) offloading(j Job, lanes []lane) (o offloading) {
	if j.DeviceMemory == 0 {
		return o
	}

	// Lanes that pause share the device with each other's activations.
	atOnce := 1
	runsAhead := r.runsAhead(j, len(lanes))
	if j.Memory.LaneResidency(j.Settings) == engine.KeepsActivations && !runsAhead {
		atOnce = len(lanes)
	}

	begun := 0
	evicted := 0.0 // bytes of the gradients of finished lanes that have left the device
	for open := range slices.Chunk(lanes, atOnce) {
		begun += len(open)
		held := j.Memory.StepPeak(j.Settings, begun, runsAhead)

		// The activations are those of the lanes' own lengths, whereas StepPeak assumes the longest rows.
		saved := float64(held.Gradients)
		var workspace, forward, backward float64
		for _, l := range open {
			saved += float64(l.Saved)
			workspace = max(workspace, float64(l.Workspace))
			forward += sum(l.forward)
			backward += sum(l.backward)
		}

		frozen := float64(j.Memory.Frozen - j.spread.Saved)
		weights := float64(held.Weights - j.spread.Saved)
		room := float64(offload.Budget(j.DeviceMemory)) - workspace - weights

		// The gradients of finished lanes are evicted first, and each only once.
		finished := float64(int64(begun-len(open)) * j.Memory.LaneGradient)
		evictedBefore := evicted
		evicted = max(evicted, min(finished, saved-room))
		saved -= evicted

		// These are the fractions of the activations and of the weights that do not fit.
		ofSaved := min(1, max(0, saved-room)/max(1, saved))
		ofWeights := min(1, max(0, -room)/weights)

		// Copies of the other devices' weights stay in the room that is left.
		if j.spread.Owned > 0 {
			r.addSpread(&o, j, open, max(0, room-saved))
		}

		// Each lane uploads the missing frozen weights in both passes. Trained weights are used by all lanes in turn,
		// and their first upload for the forward pass is a part of every step.
		frozenBytes := ofWeights * frozen * float64(len(open))
		trainedBytes := ofWeights * float64(j.Memory.Trained)
		savedBytes := ofSaved*saved + evicted - evictedBefore

		// A layer's uploads overlap only with the program before it. Evicting activations overlaps with nothing.
		forwardBytes := frozenBytes
		if begun > len(open) {
			forwardBytes += trainedBytes
		}
		o.forward.add(r, forwardBytes, ofWeights*forward)
		o.forward.add(r, savedBytes, 0)
		o.backward.add(r, frozenBytes+trainedBytes+savedBytes, ofSaved*backward)
	}
	return o
}

// add counts a copy, of which up to overlap seconds run beside programs.
func (t *traffic) add(r rates, bytes, overlap float64) {
	t.bytes += bytes
	t.wait += max(0, bytes/r.copy-overlap)
}

// addSpread counts the frozen weights that lanes copy from other devices in each pass. room is the memory for keeping such copies.
func (r rates) addSpread(o *offloading, j Job, lanes []lane, room float64) {
	remote := float64(r.devices-1) * float64(j.spread.Owned)
	bytes := float64(j.spread.Saved) - room
	if bytes <= 0 {
		return
	}

	// Saved leaves out the two layers that are in use. Only one of them is still there when the next pass needs it.
	bytes = min(remote, bytes+float64(j.Memory.BaseUnit))
	ofLayers := bytes / remote

	// A layer's copies overlap with the program before it, and a program of their own then checks them.
	layers := ofLayers * float64(j.Memory.Base) / float64(j.Memory.BaseUnit)
	checks := layers*r.program + r.kernel(cost.Kernel{Bytes: bytes})

	for _, l := range lanes {
		o.peerBytes += 2 * bytes
		o.forward.wait += checks + max(0, bytes/r.peer-ofLayers*sum(l.forward))
		o.backward.wait += checks + max(0, bytes/r.peer-ofLayers*sum(l.backward))
	}
}
