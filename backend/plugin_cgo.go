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

	"carillon/backend/nvidia"
	"carillon/backend/offload"
	"carillon/internal/flash"
)

// noXLA returns nil: this build has XLA.
func noXLA() error { return nil }

// openDevice opens the plugin in this process.
func openDevice(o Options, c Choice) (*Backend, error) {
	d, _ := acceleratorOf(c.Kind)
	path := strings.TrimPrefix(c.Name, c.Kind+":")
	if c.Devices != nil {
		// Open only the devices that have passed the test.
		o.Devices = c.Devices
	}

	openMu.Lock()
	defer openMu.Unlock()

	environment := d.settings(o.Threads, path, os.Environ())
	if err := setEnvironment(environment, o.Log); err != nil {
		return nil, err
	}
	restore := captureXLAErrors()
	defer restore()

	options := deviceOptions
	hasGPUs := false // whether selectGPUs has chosen the devices

	// A plugin that the user supplies may work without NVIDIA's driver. Report a missing driver only if opening fails.
	var noDriver error

	if d.kind == CUDA {
		o.Memory = lesserLimit(o.Memory, o.MaxPool)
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

		if err := setEnvironment([]setting{pinnedMemorySetting(len(c.Devices))}, o.Log); err != nil {
			return nil, err
		}
	}

	var deviceClient client
	be, err := deviceClient.open(path, options, nil)
	if err != nil {
		return nil, cmp.Or(noDriver, pluginLog.explain(err))
	}

	// Opening has succeeded, so XLA has recovered from any errors that it logged. Do not blame a later failure on them.
	pluginLog.take()

	devices := deviceClient.devices(deviceClient.handle)
	if len(devices) == 0 {
		return nil, fmt.Errorf("open %s: it finds no device", path)
	}
	treatAsCUDA(be)

	// deviceNumbers holds the machine's number for each device of the PJRT client. It differs from the client's index if
	// only some of the GPUs were selected.
	deviceNumbers := c.Devices
	if !hasGPUs {
		deviceNumbers = sequence(be.NumDevices())
		if c.Devices, err = o.usable(be.NumDevices()); err != nil {
			return nil, fmt.Errorf("open %s: %w", path, err)
		}
	}

	c.Device = be.DeviceDescription(0)
	c.Memory = o.Memory

	// The loop runs backward, so that c.Device ends up as the model of the first device.
	for _, number := range slices.Backward(c.Devices) {
		index := slices.Index(deviceNumbers, number)
		model, memory := deviceClient.describe(devices[index])
		c.Device = cmp.Or(model, c.Device)
		c.Memory = lesserLimit(memory, c.Memory)
		if d.kind == TPU { // No other program shares a chip, so its limit is constant.
			c.NominalMemory = memory
		}
	}

	platform := deviceClient.platformVersion(deviceClient.handle)
	deviceClient.cache = o.programCache(path, fileVersion(path), environment, c.Device, platform, Driver(c.Kind), processor())

	return onDevices(c, o.Log, func(number int, offloadOptions *offload.Options) compute.Backend {
		index := slices.Index(deviceNumbers, number)
		offloadOptions.Number = compute.DeviceNum(index)
		offloadOptions.Explain = pluginLog.explain

		if hasGPUs && c.Memory > 0 {
			offloadOptions.Allocator = deviceClient.allocatorOf(devices[index])
		}
		return windowed{Backend: be}
	}), nil
}

// deviceOptions are appended to the plugin's path when go-xla opens it. They select float32 matmuls in full
// precision, and disable buffers that are shared with the host. Without them, go-xla would guess both from the path.
const deviceOptions = ",tf32=false,shared_buffers=false"

// treatAsCUDA renames the plugin to "cuda", because only then does go-xla request the highest precision for
// matmuls. Otherwise float32 matmuls keep the default precision, which is bfloat16 on a TPU, and bfloat16 matmuls
// get an algorithm that the TPU compiler rejects. The name also turns off go-xla's workarounds for the CPU.
//
// go-xla has chosen the capabilities by the old name, so flash attention is added to them.
func treatAsCUDA(be *xla.Backend) {
	p := *field[*pjrt.Plugin](be, "plugin")
	*field[string](p, "name") = CUDA
	*field[compute.Capabilities](be, "capabilities") = flash.WithCapability(be.Capabilities())
}

// Absent returns a go-xla backend for a device that the machine does not have, and loads no plugin. The backend builds
// the StableHLO that a GPU or TPU would get (see ProgramText), but can neither compile programs nor hold buffers.
func Absent() compute.Backend {
	be := &xla.Backend{}
	*field[*pjrt.Plugin](be, "plugin") = &pjrt.Plugin{}
	*field[int](be, "numDevices") = 1
	*field[compute.Capabilities](be, "capabilities") = xla.Capabilities.Clone()
	treatAsCUDA(be)
	return windowed{Backend: be}
}

// ProgramText returns a program's StableHLO and output shapes. b must come from Absent, and its outputs must be set.
func ProgramText(b compute.Builder) (text []byte, outputs []shapes.Shape, err error) {
	b = b.(windowedBuilder).Builder
	for _, node := range *field[[]*xla.Node](b.Main(), "outputs") {
		shape, err := b.Main().Shape(node)
		if err != nil {
			return nil, nil, err
		}
		outputs = append(outputs, shape)
	}

	text, err = (*field[*stablehlo.Builder](b, "builder")).Build()
	return text, outputs, err
}

// fileVersion returns the size and modification time of a file, which change when the file is replaced.
func fileVersion(path string) string {
	info, err := os.Stat(path)
	if err != nil {
		return ""
	}
	return fmt.Sprint(info.Size(), info.ModTime().UnixNano())
}
