package model

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"carillon/backend"
	"carillon/backend/offload"
	"carillon/internal/flash"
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
func (s Settings) ForBackend(c backend.Choice, recorded *job.DeviceSettings) (Settings, error) {
	if !backend.IsDevice(c.Kind) || (recorded != nil && recorded.BF16 && !c.HasBF16()) {
		recorded = nil
	}

	hasFlash, err := s.flashAttentionOn(c, recorded)
	switch {
	case err == nil:
	case !errors.Is(err, backend.ErrFlashAttention):
		return s, err
	case s.NeedsFlashAttention():
		return s, job.BadInput(fmt.Errorf("%w; set flash_attention: false, and report it with the output of carillon doctor", err))
	default:
		s.FlashFailure = fmt.Sprintf("%v, so this machine computes without it, which is slower and needs more memory; "+
			"report it with the output of carillon doctor", err)
	}

	if recorded != nil {
		s.DeviceDefaults = *recorded
		s.DeviceDefaults.FlashAttention = hasFlash
		return s, nil
	}

	s.DeviceDefaults = job.DeviceSettings{BF16: c.HasBF16() && !s.Mixed, FlashAttention: hasFlash}
	if s.GradientCheckpointing != nil || c.NominalMemory == 0 {
		return s, nil
	}

	usable := int64(backend.UsableMemory(float64(c.NominalMemory)))
	s.DeviceDefaults.GradientCheckpointingFrom, err = s.shortestOffloadedLength(c.Kind, usable)
	return s, err
}

// flashAttentionOn reports whether a job gets flash attention on a backend that has tested it. The error says that a kernel which the job
// would use has failed that test, or that the recipe asks for flash attention with a model that cannot use it.
func (s Settings) flashAttentionOn(c backend.Choice, recorded *job.DeviceSettings) (bool, error) {
	isTested := c.FlashKernels != 0 || c.FlashFailure != ""
	if !isTested || !c.HasBF16() || !(s.NeedsFlashAttention() || s.spec().WantsFlashAttention(recorded)) {
		return false, nil
	}

	facts, err := inspectWith(s, c.Kind, func(*Session) error { return nil })
	if err != nil {
		return false, err
	}

	switch obstacle := facts.FlashObstacleOn(c); {
	case obstacle != "" && s.NeedsFlashAttention():
		return false, job.BadInput(fmt.Errorf("flash_attention is true, but %s; set it to false", obstacle))
	case obstacle != "":
		return false, nil
	case !c.FlashKernels.Has(facts.FlashKernels):
		return false, fmt.Errorf("%w (%s)", backend.ErrFlashAttention, c.FlashFailure)
	}
	return true, nil
}

// FlashObstacleOn says why the job cannot use flash attention on a kind of GPU that has it, or returns "".
func (f Facts) FlashObstacleOn(c backend.Choice) string {
	if f.FlashObstacle == "" && !(c.FlashKernels | c.NominalFlashKernels()).Has(f.FlashKernels) {
		return fmt.Sprintf("the model's heads are %d wide, and it takes up to %d on this GPU", flash.WideWidth, flash.UsualWidth)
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
