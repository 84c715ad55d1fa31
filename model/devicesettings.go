package model

import (
	"cmp"
	"slices"

	"carillon/backend"
	"carillon/backend/offload"
	"carillon/job"
)

// DeviceSettings returns the settings that a session uses: the recipe's, or else s.DeviceDefaults.
func (s Settings) DeviceSettings() job.DeviceSettings {
	d := s.DeviceDefaults

	if s.FlashAttention != nil {
		d.FlashAttention = *s.FlashAttention
	}
	d.BF16 = d.BF16 || d.FlashAttention
	if s.BF16 != nil {
		d.BF16 = *s.BF16
	}

	switch {
	case s.GradientCheckpointing == nil:
	case *s.GradientCheckpointing:
		d.GradientCheckpointingFrom = job.AllLengths
	default:
		d.GradientCheckpointingFrom = 0
	}
	return d
}

// ForBackend returns the settings with the DeviceDefaults for a backend. A job that already has recorded settings keeps them on every
// device that supports them; recorded is nil for a new job. The error says why the backend cannot train the job.
//
// The result can change bits, so it depends only on the job and on the kind of device, and never on the number of devices or on
// their free memory. On the host, it is float32 without gradient checkpointing.
func (s Settings) ForBackend(c backend.Choice, recorded *job.DeviceSettings) (_ Settings, err error) {
	if recorded != nil && backend.IsDevice(c.Kind) && (c.HasBF16() || !recorded.BF16) {
		s.DeviceDefaults = *recorded
		s.DeviceDefaults.FlashAttention = recorded.FlashAttention && c.HasFlashAttention()
		return s, nil
	}

	s.DeviceDefaults = job.DeviceSettings{BF16: c.HasBF16() && !s.Mixed}
	if c.HasFlashAttention() && s.spec().WantsFlashAttention(nil) {
		facts, err := inspectWith(s, c.Kind, func(*Session) error { return nil })
		if err != nil {
			return s, err
		}
		s.DeviceDefaults.FlashAttention = facts.FlashObstacle == ""
	}

	if s.GradientCheckpointing == nil && c.NominalMemory > 0 {
		usable := int64(backend.UsableMemory(float64(c.NominalMemory)))
		s.DeviceDefaults.GradientCheckpointingFrom, err = s.shortestOffloadedLength(c.Kind, usable)
	}
	return s, err
}

// shortestOffloadedLength returns the padded length from which a step does not fit into one device, job.AllLengths if
// no length fits, or 0 if all do. With bf16, recomputing a layer's activations is faster than copying them to the host and
// back. In float32 it can be a little slower, but the host then needs no memory for them.
func (s Settings) shortestOffloadedLength(kind string, deviceMemory int64) (shortest int, _ error) {
	_, err := inspectWith(s, kind, func(session *Session) error {
		for _, shape := range slices.Backward(session.shapesOf(s)) {
			m, err := session.memoryAt(s, shape)
			if err != nil || m.StepPeakOn(s, s.Lanes, deviceMemory, 0).Total() <= offload.Budget(deviceMemory) {
				return err
			}
			shortest = min(cmp.Or(shortest, shape.Tokens), shape.Tokens)
		}

		shortest = job.AllLengths
		return nil
	})
	return shortest, err
}
