//go:build cgo && linux && (amd64 || arm64)

package backend

import (
	"fmt"

	"github.com/dustin/go-humanize"

	"carillon/backend/nvidia"
)

// selectGPUs chooses the GPUs to open, and loads the NVIDIA libraries that came with the plugin. It sets c.Devices,
// c.NominalMemory, c.Capability, c.Exclusive, c.Notes and c.Unused.
func (o Options) selectGPUs(c *Choice, plugin string) (nvidia.Selection, error) {
	machine, err := nvidia.QueryDevices(o.Devices)
	if err != nil {
		return nvidia.Selection{}, err
	}

	dir := nvidiaDir(plugin)
	cuda13 := dir != "" && anyFile(dir, "cu13/lib")
	selection, err := machine.Select(nvidia.Criteria{CUDA13: cuda13, Occupied: len(o.Devices) > 0})
	if err != nil {
		return selection, err
	}

	c.Devices = nil
	for _, g := range selection.GPUs {
		c.Devices = append(c.Devices, g.Number)
		c.Exclusive = c.Exclusive || g.Exclusive
		c.NominalMemory = lesserLimit(g.NominalMemory(), c.NominalMemory)
		c.Capability = g.Capability // They are all of one model.
	}
	c.Notes = selection.Notes()
	c.Unused = selection.Unused
	for _, why := range c.Unused {
		o.Log.Warn(why)
	}

	if !cuda13 {
		return selection, nil
	}
	missing, err := nvidia.Preload(dir)
	for _, path := range missing {
		c.Notes = append(c.Notes, path+" is missing, so the system's library is used if there is one")
	}
	return selection, err
}

// gpuOptions returns the go-xla options that restrict a PJRT client to the selected GPUs, and size its memory pool.
func (o Options) gpuOptions(selection nvidia.Selection) string {
	var numbers []int
	for _, g := range selection.GPUs {
		numbers = append(numbers, g.Number)
	}

	fullest := selection.Fullest()
	pool := fullest.Usable()
	if o.Preallocate {
		// Cap the pool at o.Memory only if it is preallocated. A pool that grows on demand becomes
		// fragmented, so it needs more than o.Memory bytes to hold that many bytes of buffers. Package offload keeps
		// the buffers themselves within o.Memory in both cases.
		pool = lesserLimit(pool, o.Memory)

		if pool < o.Memory/10*9 {
			o.Log.Warn("less of the GPU's memory is free than before, so more may be offloaded", "usable", humanize.Bytes(uint64(pool)),
				"expected", humanize.Bytes(uint64(o.Memory)))
		}
	}

	return fmt.Sprintf(",visible_devices=%s,preallocate=%t,memory_fraction=%.9f",
		joinInts(numbers, ";"), o.Preallocate, float64(pool)/float64(fullest.Total))
}
