package job

import "fmt"

// DeviceSettings are the values that bf16 and gradient_checkpointing have on a job's kind of GPU or TPU. They can change bits, so
// they are fixed when the job first gets its devices, and are recorded in its checkpoints.
type DeviceSettings struct {
	BF16 bool `json:"bf16"`

	// GradientCheckpointingFrom is the padded length in tokens from which rows get gradient checkpointing. 0 means none of them.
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

	switch d.GradientCheckpointingFrom {
	case 0:
		return precision
	case AllLengths:
		return precision + ", gradient checkpointing"
	}
	return fmt.Sprintf("%s, gradient checkpointing from %d tokens", precision, d.GradientCheckpointingFrom)
}
