//go:build cgo && linux && (amd64 || arm64)

package backend

// #cgo LDFLAGS: -ldl
// #include <dlfcn.h>
// #include <stdlib.h>
import "C"

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unsafe"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/shapes"
	"github.com/gomlx/go-xla/compute/xla"
	"github.com/gomlx/go-xla/pjrt"
	"github.com/gomlx/go-xla/stablehlo"
)

// noXLA returns nil: this build has XLA.
func noXLA() error { return nil }

// openDevice opens the plugin in this process.
func openDevice(ctx context.Context, o Options, c Choice) (*Backend, error) {
	d, _ := deviceOf(c.Kind)
	path := strings.TrimPrefix(c.Name, c.Kind+":")
	openMu.Lock()
	defer openMu.Unlock()
	environment := d.settings(o.Threads, path, os.Environ())
	if err := setEnvironment(environment, o.Log); err != nil {
		return nil, err
	}
	preload(path)
	var client client
	options := deviceOptions
	if d.kind == CUDA {
		gpus, _ := o.visibleGPUs(ctx) // without them the reserve is generous
		options += cudaOptions(gpus, c.preallocate)
	}
	be, err := client.open(path, options, nil)
	if err != nil {
		return nil, err
	}
	if be.NumDevices() == 0 {
		return nil, fmt.Errorf("open %s: it finds no device", path)
	}
	multiplyAsOnCUDA(be)
	own := *field[*pjrt.Client](be, "client")
	if c.Devices != nil { // those that have passed the test
		o.Devices = c.Devices
	}
	if c.Devices, err = o.usable(be.NumDevices()); err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	c.Device, c.Memory = be.DeviceDescription(0), o.Memory
	for _, number := range slices.Backward(c.Devices) { // the first names them all
		model, memory := client.describe(own.AddressableDevices()[number])
		c.Device = cmp.Or(model, c.Device)
		c.Memory = lesserLimit(memory, c.Memory)
	}
	client.cache = o.programCache(path, fileVersion(path), environment, c.Device, own.PlatformVersion(), Driver(c.Kind), processor())
	return onDevices(c, o.Log, func(int) compute.Backend { return be }), nil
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

// preloaded are NVIDIA's libraries that others load by name. The dynamic linker does not
// search the wheels' folders, but it finds libraries that are loaded already.
var preloaded = []string{
	"cu13/lib/libcudart.so.13", "cu13/lib/libnvrtc.so.13", "cu13/lib/libcublasLt.so.13", "cu13/lib/libcublas.so.13",
	"cu13/lib/libnvJitLink.so.13", "cu13/lib/libcusparse.so.12", "cu13/lib/libcusolver.so.12", "cu13/lib/libcufft.so.12",
	"nccl/lib/libnccl.so.2", "cudnn/lib/libcudnn.so.9",
}

// preload loads the libraries beside the plugin. It ignores those that are missing or do
// not load: the plugin searches too.
func preload(plugin string) {
	dir := nvidiaDir(plugin)
	if dir == "" {
		return
	}
	for _, file := range preloaded {
		path := filepath.Join(dir, file)
		if _, err := os.Stat(path); err != nil {
			continue
		}
		name := C.CString(path)
		C.dlopen(name, C.RTLD_NOW|C.RTLD_LOCAL)
		C.free(unsafe.Pointer(name))
	}
}
