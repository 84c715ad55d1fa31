package model

import (
	"carillon/allreduce"
	"carillon/backend/offload"
	"carillon/engine"
	"carillon/model/devicequant"
)

// LaneResidency returns what each lane of a job keeps on its device while the device computes other lanes.
func (m Memory) LaneResidency(s Settings) engine.Residency {
	return engine.LaneResidency(m.Buckets, m.Quantizes, s.TaskType.Groups().InBatch)
}

// StepMemory is what one device holds at the peak of a step, in bytes.
type StepMemory struct {
	Weights     int64
	Gradients   int64 // the gradients that wait for a later bucket, or to be quantized or downloaded
	Activations int64 // the intermediate results of the running lane, and those that the paused lanes keep
}

// Total returns the sum of all parts.
func (m StepMemory) Total() int64 { return m.Weights + m.Gradients + m.Activations }

// RunsAhead reports whether the given number of lanes run ahead on a device (engine.Model.RunsAhead). They do if they would
// not fit otherwise, and if that saves memory. deviceMemory is 0 if it is not known, and the optimizer takes stateBytes of it.
func (m Memory) RunsAhead(s Settings, lanes int, deviceMemory, stateBytes int64) bool {
	// The host keeps only one bucket of each lane.
	canRunAhead := m.Quantizes || m.Buckets.Count() == 1
	if !canRunAhead || deviceMemory == 0 {
		return false
	}

	room := offload.Budget(deviceMemory) - stateBytes
	return m.StepPeak(s, lanes, false).Total() > max(room, m.StepPeak(s, lanes, true).Total())
}

// StepPeakOn is StepPeak for a device whose lanes run ahead if RunsAhead says so.
func (m Memory) StepPeakOn(s Settings, lanes int, deviceMemory, stateBytes int64) StepMemory {
	return m.StepPeak(s, lanes, m.RunsAhead(s, lanes, deviceMemory, stateBytes))
}

// StepPeak returns what a device holds while it computes the given number of a step's lanes, one at a time. The nodes, the memory
// check, the estimate of a step's time and the default of gradient checkpointing all use it, so a change here can change bits.
func (m Memory) StepPeak(s Settings, lanes int, runsAhead bool) StepMemory {
	others := int64(lanes - 1)
	held := StepMemory{Weights: m.Frozen + m.Trained, Gradients: m.LaneBucket, Activations: m.Activations}

	if m.Buckets.Count() > 1 && m.Quantizes {
		// The previous bucket's quantized sum stays on the device while it is copied to the host.
		held.Gradients += m.Bucket / 4 * s.sumBytes(lanes)
	}

	if runsAhead || m.LaneResidency(s) != engine.KeepsActivations {
		held.Gradients += others * m.LaneGradient
		return held
	}

	held.Gradients += others * m.LaneBucket
	held.Activations += others * m.Kept

	// Tied weights, such as shared input and output embeddings, get gradients in several buckets, so each lane keeps
	// their partial gradient. That of the running lane is counted among its activations.
	if m.Buckets.Count() > 1 {
		held.Gradients += others * m.Tied
	}
	return held
}

// sumBytes returns the bytes of each value in the quantized sum of the given number of lanes.
func (s Settings) sumBytes(lanes int) int64 {
	q, err := allreduce.NewQuantizer(allreduce.Codec(s.Compression), s.Lanes)
	if err != nil {
		return 4 // No sum is wider than int32. Package recipe reports the invalid setting.
	}
	return int64(devicequant.SumBytes(q, lanes))
}
