package steptime

import "carillon/checkpoint"

// Save is the cost of a checkpoint. Times are in seconds.
type Save struct {
	Bytes   int64
	Seconds float64 // the time until all machines have stored their shares
	Pause   float64 // the time for which training stands still
	Notice  float64 // the preemption notice needed to finish an optimizer update and then save
}

// SaveOf returns the cost of a checkpoint, given the number of trainable parameters and the time of a step.
func SaveOf(parameters int, step Step, m Machines) Save {
	r := m.rates()
	s := Save{Bytes: checkpoint.StateSize(parameters)}

	rate := float64(maxStoreRate)
	if r.link > 0 {
		rate = min(rate, r.link)
	}
	storing := float64(s.Bytes) / float64(m.Count) / rate

	snapshot := r.host(snapshotWork, float64(parameters))
	isCopied := s.Bytes <= checkpoint.LargeState
	if isCopied {
		snapshot *= 2 // A small state is copied as well as hashed.
	}
	if step.Placement.OnDevices {
		snapshot += float64(s.Bytes) / float64(m.Devices) / r.copy // the write-back
	}

	s.Pause = snapshot
	if !isCopied && !step.Placement.OnDevices {
		// A large state is uploaded without being copied first, so the optimizer must not change it until the upload has
		// ended. The rest of a step can run meanwhile, and training pauses only for as long as the upload outlasts it.
		s.Pause += max(0, storing-(step.Seconds()-step.Update))
	}

	s.Seconds = snapshot + storing
	s.Notice = step.Update + s.Seconds
	return s
}
