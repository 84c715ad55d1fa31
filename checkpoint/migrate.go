package checkpoint

import (
	"encoding/json"
	"fmt"

	"carillon/job"
)

// This file converts the HEADs and manifests of earlier versions as they are read. The store keeps them as they were written.
//
// Versions 1 to 3 have the same fields, and the same encoding of the state. They differ in how a step advances the digest, which no
// reader recomputes.

// oldestVersion is the first version of HEAD and of the manifest.
const oldestVersion = 1

func isEarlier(version int) bool { return version >= oldestVersion && version < Version }

// migrate converts a HEAD of an earlier version, and leaves any other as it is.
func (h *Head) migrate() {
	if isEarlier(h.Version) {
		h.Version = Version
	}
}

// migrate converts a manifest of an earlier version, and leaves any other as it is.
func (m *Manifest) migrate() error {
	if !isEarlier(m.Version) {
		return nil
	}

	// In version 1, no setting followed the kind of device.
	if m.Version == 1 && m.DeviceSettings == nil && len(m.Spec) > 0 {
		var spec job.Spec
		if err := json.Unmarshal(m.Spec, &spec); err != nil {
			return fmt.Errorf("manifest: %w", err)
		}

		m.DeviceSettings = &job.DeviceSettings{BF16: spec.BF16 != nil && *spec.BF16}
		if spec.GradientCheckpointing != nil && *spec.GradientCheckpointing {
			m.DeviceSettings.GradientCheckpointingFrom = job.AllLengths
		}
	}

	m.Version = Version
	return nil
}
