//go:build cgo && linux && (amd64 || arm64)

package backend

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"

	"carillon/model/backend/nvidia"
)

// selectGPUs loads NVIDIA's libraries for a plugin, and chooses the GPUs to open. It returns c with their numbers and with what the
// user should know about them, and go-xla's options for them.
func (o Options) selectGPUs(c Choice, plugin string) (_ Choice, options string, err error) {
	machine, err := nvidia.Survey(o.Devices)
	if err != nil {
		return c, "", err
	}

	dir := nvidiaDir(plugin)
	cuda13 := dir != "" && anyFile(dir, "cu13/lib")
	selection, err := machine.Select(cuda13)
	if err != nil {
		return c, "", err
	}
	c.Unused = selection.Unused
	c.Notes = selection.Notes()

	if cuda13 {
		missing, err := nvidia.Preload(dir)
		if err != nil {
			return c, "", err
		}
		for _, path := range missing {
			c.Notes = append(c.Notes, path+" is missing, so the system's library is used if there is one")
		}
	}

	var numbers []string
	c.Devices = nil
	for _, g := range selection.GPUs {
		c.Devices = append(c.Devices, g.Number)
		c.Exclusive = c.Exclusive || g.Exclusive
		numbers = append(numbers, strconv.Itoa(g.Number))
	}

	fullest := selection.Fullest()
	pool := fullest.Usable()
	if o.Preallocate { // a pool that grows needs room beyond the limit, which package offload keeps
		pool = lesserLimit(pool, o.Memory)
	}
	if o.Preallocate && pool < o.Memory/10*9 {
		o.Log.Warn("less of the GPU's memory is free than before, so more may be offloaded", "usable", humanize.Bytes(uint64(pool)),
			"expected", humanize.Bytes(uint64(o.Memory)))
	}

	options = fmt.Sprintf(",visible_devices=%s,preallocate=%t,memory_fraction=%.9f",
		strings.Join(numbers, ";"), o.Preallocate, float64(pool)/float64(fullest.Total))
	return c, options, nil
}
