package memory_test

import (
	"testing"

	"carillon/backend"
)

func TestPinnedMemoryGrowsWithTheCopiesUpToItsLimit(t *testing.T) {
	for name, tt := range map[string]struct {
		gpus                int
		layer, deviceMemory int64
		want                int64
	}{
		"small layers":  {gpus: 2, layer: 200 * mb, want: 2 * 2 * 300 * mb},
		"offloading":    {gpus: 1, layer: 200 * mb, deviceMemory: 100 * mb, want: 2 * 600 * mb},
		"one GPU":       {gpus: 1, layer: 5 * gb, want: 8 << 30},
		"eight of them": {gpus: 8, layer: 5 * gb, want: 16 << 30},
	} {
		j := plan(100)
		j.Kind = backend.CUDA
		j.Devices = tt.gpus
		j.DeviceMemory = tt.deviceMemory
		j.Base.Memory.BaseUnit = tt.layer
		j.Base.Memory.Least = 500 * mb

		if host, device := memoryItem(t, j.Predict().Node, "pinned"); host != tt.want/mb || device != 0 {
			t.Errorf("%s: %d and %d MB, want %d on the host", name, host, device, tt.want/mb)
		}
	}
}

// A device keeps some of its memory free, so the table must not promise that a job fits into all of it.
func TestAJobThatNeedsAllOfADeviceOffloads(t *testing.T) {
	j := plan(100)
	j.Kind = backend.CUDA
	needed := j.Predict().Node.Device()

	for memory, offloads := range map[int64]bool{needed: true, needed * 11 / 10: false} {
		j.DeviceMemory = memory
		if got := j.Predict().Offloaded(); (got > 0) != offloads {
			t.Errorf("%d bytes of %d are offloaded from a device with %d", got, needed, memory)
		}
	}
}
