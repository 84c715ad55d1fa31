package model

import (
	"cmp"
	"fmt"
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
	if !backend.IsDevice(c.Kind) || (recorded != nil && recorded.BF16 && !c.HasBF16()) {
		recorded = nil
	}

	hasFlash, err := s.flashAttentionOn(c, recorded)
	if err != nil {
		return s, err
	}

	if recorded != nil {
		s.DeviceDefaults = *recorded
		s.DeviceDefaults.FlashAttention = hasFlash
		return s, nil
	}

	s.DeviceDefaults = job.DeviceSettings{BF16: c.HasBF16() && !s.Mixed, FlashAttention: hasFlash}
	if s.GradientCheckpointing == nil && c.NominalMemory > 0 {
		usable := int64(backend.UsableMemory(float64(c.NominalMemory)))
		s.DeviceDefaults.GradientCheckpointingFrom, err = s.shortestOffloadedLength(c.Kind, usable)
	}
	return s, err
}

// flashAttentionOn reports whether a job gets flash attention on a backend. It returns an error if the recipe asks for it in vain.
func (s Settings) flashAttentionOn(c backend.Choice, recorded *job.DeviceSettings) (bool, error) {
	if !c.HasFlashAttention() || !(s.NeedsFlashAttention() || s.spec().WantsFlashAttention(recorded)) {
		return false, nil
	}

	facts, err := inspectWith(s, c.Kind, func(*Session) error { return nil })
	if err != nil {
		return false, err
	}

	obstacle := facts.FlashObstacleOn(c)
	if obstacle != "" && s.NeedsFlashAttention() {
		return false, job.BadInput(fmt.Errorf("flash_attention is true, but %s; set it to false", obstacle))
	}
	return obstacle == "", nil
}

// FlashObstacleOn says why the job cannot use the flash attention that a backend has, or returns "".
func (f Facts) FlashObstacleOn(c backend.Choice) string {
	if f.FlashObstacle == "" && f.FlashWidth > c.FlashWidth {
		return fmt.Sprintf("the model's heads are %d wide, and it takes up to %d on this GPU", f.FlashWidth, c.FlashWidth)
	}
	return f.FlashObstacle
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
