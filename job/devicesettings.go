package job

import "fmt"

// DeviceSettings are the values that bf16, flash_attention and gradient_checkpointing have on a job's kind of GPU or TPU. They can
// change bits, so they are fixed when the job first gets its devices, and are recorded in its checkpoints.
type DeviceSettings struct {
	BF16           bool `json:"bf16"`
	FlashAttention bool `json:"flash_attention,omitempty"`

	// GradientCheckpointingFrom is the padded length in tokens from which lanes get gradient checkpointing. 0 means none of them.
	GradientCheckpointingFrom int `json:"gradient_checkpointing_from,omitempty"`
}

// AllLengths is the value of DeviceSettings.GradientCheckpointingFrom that covers every length.
const AllLengths = 1

// String describes the settings, such as "bf16, gradient checkpointing from 1024 tokens".
func (d DeviceSettings) String() string {
	precision := "float32"
	if d.BF16 {
		precision = "bf16"
	}
	if d.FlashAttention {
		precision += ", flash attention"
	}

	switch d.GradientCheckpointingFrom {
	case 0:
		return precision
	case AllLengths:
		return precision + ", gradient checkpointing"
	}
	return fmt.Sprintf("%s, gradient checkpointing from %d tokens", precision, d.GradientCheckpointingFrom)
}

// NeedsFlashAttention reports whether the recipe asks for flash attention, so that the job cannot run without it.
func (m Model) NeedsFlashAttention() bool { return m.FlashAttention != nil && *m.FlashAttention }

// WantsFlashAttention reports whether a job gets flash attention by default, if its model and its GPU support that. recorded is nil
// unless the job has had a device. Short lanes gain nothing, and a job without a Layout is older than this default.
func (s Spec) WantsFlashAttention(recorded *DeviceSettings) bool {
	switch {
	case s.FlashAttention != nil:
		return false
	case recorded != nil:
		return recorded.FlashAttention
	}

	allowsBF16 := !s.Mixed && (s.BF16 == nil || *s.BF16)
	return allowsBF16 && !s.Layout.IsZero() && s.Layout.Largest().Tokens > MaxDenseAttention
}
