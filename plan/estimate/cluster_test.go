package estimate

import (
	"slices"
	"strings"
	"testing"

	"carillon/cluster/api"
	"carillon/internal/testtool"
)

// The weights fit only if they are spread, which an L4 cannot do.
func TestAClusterJudgesAnUnknownGPUByItsCapability(t *testing.T) {
	testtool.Long(t)
	p := llama70B.filling(2048).plan(t, "batch_size=8")

	for capability, want := range map[float64]bool{9.0: false, 8.9: true} {
		gpus := api.Accelerators{Count: 8, Memory: 75e9, NominalMemory: 80e9, HostCores: 96, Capability: capability}
		warnings := ClusterWarnings(p, []api.Machine{{Kind: "cuda NVIDIA X1", Accelerators: gpus}})

		if slices.ContainsFunc(warnings, func(text string) bool { return strings.Contains(text, "does not fit") }) != want {
			t.Errorf("compute capability %v: %q; want offloading: %t", capability, warnings, want)
		}
	}
}
