//go:build cgo && linux && (amd64 || arm64)

package backend

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/shapes"
	"github.com/gomlx/go-xla/compute/xla"
	"github.com/gomlx/go-xla/pjrt"
	"github.com/gomlx/go-xla/stablehlo"

	"carillon/internal/model/nvidia"
	"carillon/internal/model/offload"
)

// noXLA returns nil: this build has XLA.
func noXLA() error { return nil }

// openDevice opens the plugin in this process.
func openDevice(o Options, c Choice) (*Backend, error) {
	d, _ := deviceOf(c.Kind)
	path := strings.TrimPrefix(c.Name, c.Kind+":")
	if c.Devices != nil { // those that have passed the test
		o.Devices = c.Devices
	}

	openMu.Lock()
	defer openMu.Unlock()

	environment := d.settings(o.Threads, path, os.Environ())
	if err := setEnvironment(environment, o.Log); err != nil {
		return nil, err
	}
	defer captureXLAErrors()()

	options := deviceOptions
	hasGPUs := false
	var noDriver error // the user's own plugin may need no libcuda, so this counts only if the plugin fails

	if d.kind == CUDA {
		selection, err := o.selectGPUs(&c, path)
		switch {
		case errors.Is(err, nvidia.ErrNoDriver):
			noDriver = err
		case err != nil:
			return nil, err
		default:
			hasGPUs = true
			options += o.gpuOptions(selection)
		}
	}

	var client client
	be, err := client.open(path, options, nil)
	if err != nil {
		return nil, cmp.Or(noDriver, pluginLog.explain(err))
	}
	pluginLog.take() // XLA has recovered from these

	if be.NumDevices() == 0 {
		return nil, fmt.Errorf("open %s: it finds no device", path)
	}
	multiplyAsOnCUDA(be)

	// The client has the selected GPUs, or else all devices.
	inClient := c.Devices
	if !hasGPUs {
		inClient = sequence(be.NumDevices())
		if c.Devices, err = o.usable(be.NumDevices()); err != nil {
			return nil, fmt.Errorf("open %s: %w", path, err)
		}
	}

	own := *field[*pjrt.Client](be, "client")
	c.Device = be.DeviceDescription(0)
	c.Memory = o.Memory
	for _, number := range slices.Backward(c.Devices) { // the first names them all
		model, memory := client.describe(own.AddressableDevices()[slices.Index(inClient, number)])
		c.Device = cmp.Or(model, c.Device)
		c.Memory = lesserLimit(memory, c.Memory)
	}
	client.cache = o.programCache(path, fileVersion(path), environment, c.Device, own.PlatformVersion(), Driver(c.Kind), processor())

	return onDevices(c, o.Log, func(number int, cache *offload.Options) compute.Backend {
		index := slices.Index(inClient, number)
		cache.Number = compute.DeviceNum(index)
		cache.Explain = pluginLog.explain

		if hasGPUs && c.Memory > 0 {
			cache.Allocator = client.allocatorOf(own.AddressableDevices()[index])
		}
		return be
	}), nil
}

// deviceOptions follow the plugin's path when go-xla opens it: float32 products in full
// precision, and no buffers shared with the host, whatever go-xla infers from the path.
const deviceOptions = ",tf32=false,shared_buffers=false"

// multiplyAsOnCUDA makes go-xla ask for the highest precision of products, which it does only for a plugin with "cuda"
// in its name. For others it leaves float32 products at the default precision, which on a TPU is bfloat16, and gives
// bfloat16 products an algorithm that a TPU's compiler refuses. Without "cpu" in the name it adds no workarounds.
func multiplyAsOnCUDA(be *xla.Backend) {
	*field[string](*field[*pjrt.Plugin](be, "plugin"), "name") = CUDA
}

// Absent returns go-xla's backend for a device without any plugin. It builds the StableHLO that such a device would
// get, which ProgramText returns, and can neither compile nor hold buffers.
func Absent() compute.Backend {
	be := &xla.Backend{}
	*field[*pjrt.Plugin](be, "plugin"), *field[int](be, "numDevices") = &pjrt.Plugin{}, 1
	*field[compute.Capabilities](be, "capabilities") = xla.Capabilities.Clone()
	multiplyAsOnCUDA(be)
	return be
}

// ProgramText returns the StableHLO of a finished builder of Absent, and the shapes of the program's outputs.
func ProgramText(b compute.Builder) (text []byte, outputs []shapes.Shape, err error) {
	for _, node := range *field[[]*xla.Node](b.Main(), "outputs") {
		outputs = append(outputs, *field[shapes.Shape](node, "shape"))
	}
	text, err = (*field[*stablehlo.Builder](b, "builder")).Build()
	return text, outputs, err
}

// fileVersion tells a file from another one that was at its path before.
func fileVersion(path string) string {
	info, err := os.Stat(path)
	if err != nil {
		return ""
	}
	return fmt.Sprint(info.Size(), info.ModTime().UnixNano())
}
