package steptime

import (
	"fmt"
	"math"

	"github.com/dustin/go-humanize"

	"carillon/backend"
	"carillon/backend/offload"
	"carillon/model"
	"carillon/model/devicestate"
)

// This file decides where a node keeps the optimizer state and the frozen weights. Neither changes a bit of the result. The nodes
// and the estimate both follow it.

// Placement says where a node keeps the optimizer state.
type Placement struct {
	OnDevices bool
	Why       string // a clause that can follow "because"
	Bytes     int64  // what the state takes on each device, or 0
}

// Obstacle returns why the optimizer state of a job cannot be on devices of a kind, whatever their memory and speed, or "".
// quantizes is model.Memory.Quantizes.
func Obstacle(kind string, s model.Settings, quantizes bool) string {
	switch {
	case s.OffloadOptimizer != nil && *s.OffloadOptimizer:
		return "offload_optimizer is true"
	case !backend.IsDevice(kind):
		return "the job runs on the CPU"
	case kind == backend.TPU:
		return "a TPU has no float64 for an exact update"
	case !quantizes:
		return "the job has few trainable parameters"
	}
	return ""
}

// worthSharding is the fraction of the host's time that a step on the devices may take. A smaller gain is within the estimate's
// error, and not worth the steps that are lost when a GPU with a part of the state fails.
const worthSharding = 0.95

// PlaceState decides where one of the machines keeps the state, if it computes the given number of lanes. It takes the devices if
// the state fits beside the longest rows, and a step is faster. The speed of the network is left out, because nodes do not know it.
// spread is that of the frozen weights, which was decided when they were loaded.
func PlaceState(j Job, m Machines, lanes int, spread Spread) Placement {
	if why := Obstacle(m.Device.Kind, j.Settings, j.Memory.Quantizes); why != "" {
		return Placement{Why: why}
	}

	j = j.withLongestRows(lanes * m.Count)
	j.spread = spread

	state := j.stateMemory(m.Devices)
	peak := j.Memory.StepPeakOn(j.Settings, ceilDiv(lanes, m.Devices), j.DeviceMemory, state.BesideLanes())
	weights := peak.Weights - j.spread.Saved
	needed := weights + state.State + max(peak.Gradients+peak.Activations+state.Reduce, state.Update)

	if budget := offload.Budget(j.DeviceMemory); j.DeviceMemory > 0 && needed > budget {
		return Placement{Why: fmt.Sprintf("each device would need %s to hold it, and can use %s", bytesText(needed), bytesText(budget))}
	}
	if j.Settings.OffloadOptimizer != nil {
		return Placement{OnDevices: true, Why: "offload_optimizer is false", Bytes: state.State}
	}

	r := m.rates()
	r.link = math.Inf(1)
	onHost := r.meanStep(j).Seconds()
	j.stateOnDevices = true
	onDevices := r.meanStep(j).Seconds()

	if onDevices > worthSharding*onHost {
		return Placement{Why: fmt.Sprintf("the devices would not make a step at least %.0f %% faster", 100*(1-worthSharding))}
	}

	why := fmt.Sprintf("it fits, and a step takes an estimated %.0f %% of the time that it would on the host", 100*onDevices/onHost)
	return Placement{OnDevices: true, Why: why, Bytes: state.State}
}

func bytesText(bytes int64) string { return humanize.Bytes(uint64(bytes)) }

func (j Job) stateMemory(devices int) devicestate.Memory {
	return devicestate.MemoryOf(j.Memory.Buckets, j.Memory.LaneBucket, j.Quantizer, j.Settings.Lanes, devices)
}

// Spread says how the base model's frozen weights are spread over the devices of a machine (offload.Spread). The zero value means
// that each device has all of them, or gets what it lacks from the host. The fields are in bytes, for one device.
type Spread struct {
	Limit int64 // what it may own
	Owned int64 // what it does own
	Saved int64 // what the other devices own, less the room for the copies that it is using
}

// worthSpreading is how many times faster than the host another device must deliver weights. Copies from it have to be checked, and
// all devices wait for the same owner, which uses up a smaller gain.
const worthSpreading = 4

// SpreadOf spreads the frozen weights if a step does not fit into deviceMemory bytes otherwise, and the devices reach each other
// much faster than the host, as over NVLink. Each of the machines computes the given number of lanes.
func SpreadOf(memory model.Memory, s model.Settings, deviceMemory int64, m Machines, lanes int) Spread {
	if m.Device.PeerRate() < worthSpreading*m.Device.copyRate() {
		return Spread{}
	}

	// The host keeps a copy of spread weights. A job's memory check has counted that only if the data sheet has NVLink.
	if !m.Device.NVLink && m.Memory > 0 && memory.Base > m.Memory/2 {
		return Spread{}
	}
	return PossibleSpread(memory, s, deviceMemory, m.Devices, lanes)
}

// PossibleSpread is SpreadOf for devices with fast copies between them.
func PossibleSpread(memory model.Memory, s model.Settings, deviceMemory int64, devices, lanes int) Spread {
	if deviceMemory == 0 || devices < 2 {
		return Spread{}
	}

	budget := offload.Budget(deviceMemory)
	needed := memory.StepPeakOn(s, ceilDiv(lanes, devices), deviceMemory, 0).Total()
	if needed <= budget {
		return Spread{}
	}

	// A device holds the weights of the running program and of the next one. What it owns is never evicted, so there must also be
	// room for the largest program, in case the device gets more lanes.
	copies := 2 * memory.BaseUnit
	limit := budget - copies - max(needed-memory.Base, memory.Least+offload.InternalFragmentation(memory.Least))

	owned := min(limit, memory.Base/int64(devices))
	saved := int64(devices-1)*owned - copies
	if saved <= 0 {
		return Spread{}
	}
	return Spread{Limit: limit, Owned: owned, Saved: saved}
}
