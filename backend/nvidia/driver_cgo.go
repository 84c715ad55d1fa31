//go:build cgo && linux

package nvidia

// #include <dlfcn.h>
// #include <stddef.h>
//
// // These call the functions of the CUDA Driver API, by their signatures: https://docs.nvidia.com/cuda/cuda-driver-api/
// static int call_i(void *f, int a) { return ((int (*)(int))f)(a); }
// static int call_p(void *f, void *a) { return ((int (*)(void *))f)(a); }
// static int call_ip(void *f, int a, void *b) { return ((int (*)(int, void *))f)(a, b); }
// static int call_pi(void *f, void *a, int b) { return ((int (*)(void *, int))f)(a, b); }
// static int call_pp(void *f, void *a, void *b) { return ((int (*)(void *, void *))f)(a, b); }
// static int call_pii(void *f, void *a, int b, int c) { return ((int (*)(void *, int, int))f)(a, b, c); }
import "C"

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"unsafe"
)

// Values of CUdevice_attribute and CUcomputemode.
const (
	attributeKernelExecTimeout = 17
	attributeComputeMode       = 20
	attributeCapabilityMajor   = 75
	attributeCapabilityMinor   = 76

	computeModeExclusiveProcess = 3
)

// ErrNoDriver is wrapped by the error of QueryDevices if libcuda cannot be loaded.
var ErrNoDriver = errors.New("cannot load NVIDIA's driver")

// driver is the loaded libcuda, which implements the CUDA Driver API.
type driver struct{ library }

// QueryDevices asks the driver about the GPUs with the given numbers; nil means all that this process sees. It
// briefly creates a CUDA context on each GPU, because the driver reports the free memory only to a context.
func QueryDevices(numbers []int) (Machine, error) {
	libcuda, err := open("libcuda.so.1", C.RTLD_NOW)
	if err != nil {
		return Machine{}, WithFix(fmt.Errorf("%w: %w", ErrNoDriver, err))
	}
	d := driver{library: libcuda}

	var version, count C.int
	if err := d.call("cuInit", func(f unsafe.Pointer) C.int { return C.call_i(f, 0) }); err != nil {
		return Machine{}, err
	}
	if err := d.get("cuDriverGetVersion", &version); err != nil {
		return Machine{}, err
	}
	if err := d.get("cuDeviceGetCount", &count); err != nil {
		return Machine{}, err
	}

	if len(numbers) > 0 && slices.Max(numbers) >= int(count) {
		return Machine{}, fmt.Errorf("device %d does not exist; CUDA finds %d", slices.Max(numbers), count)
	}

	m := Machine{CUDAVersion: int(version)}
	for number := range int(count) {
		if len(numbers) == 0 || slices.Contains(numbers, number) {
			g := GPU{Number: number}
			g.Err = d.describe(&g)
			m.GPUs = append(m.GPUs, g)
		}
	}
	return m, nil
}

// describe fills in the fields of g, whose Number must be set.
func (d driver) describe(g *GPU) error {
	var device C.int
	err := d.call("cuDeviceGet", func(f unsafe.Pointer) C.int { return C.call_pi(f, unsafe.Pointer(&device), C.int(g.Number)) })
	if err != nil {
		return err
	}

	var name [256]C.char
	err = d.call("cuDeviceGetName", func(f unsafe.Pointer) C.int {
		return C.call_pii(f, unsafe.Pointer(&name), C.int(len(name)), device)
	})
	if err != nil {
		return err
	}
	g.Name = C.GoString(&name[0])

	values := map[C.int]int{}
	attributes := []C.int{attributeKernelExecTimeout, attributeComputeMode, attributeCapabilityMajor, attributeCapabilityMinor}
	for _, attribute := range attributes {
		if values[attribute], err = d.attribute(device, attribute); err != nil {
			return err
		}
	}
	g.Capability = float64(10*values[attributeCapabilityMajor]+values[attributeCapabilityMinor]) / 10
	g.Exclusive = values[attributeComputeMode] == computeModeExclusiveProcess
	g.Watchdog = values[attributeKernelExecTimeout] != 0

	g.Free, g.Total, err = d.memory(device)
	return err
}

func (d driver) attribute(device, attribute C.int) (int, error) {
	var value C.int
	err := d.call("cuDeviceGetAttribute", func(f unsafe.Pointer) C.int {
		return C.call_pii(f, unsafe.Pointer(&value), attribute, device)
	})
	return int(value), err
}

// memory returns the free and the total bytes of a device.
func (d driver) memory(device C.int) (free, total int64, err error) {
	// CUDA keeps a current context for each OS thread, so this goroutine must not move to another thread.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	var context unsafe.Pointer
	err = d.call("cuDevicePrimaryCtxRetain", func(f unsafe.Pointer) C.int { return C.call_pi(f, unsafe.Pointer(&context), device) })
	if err != nil {
		return 0, 0, err
	}
	defer func() {
		_ = d.call("cuDevicePrimaryCtxRelease_v2", func(f unsafe.Pointer) C.int { return C.call_i(f, device) })
	}()

	// Restore the thread's CUDA context afterwards, because XLA caches which context is current on each thread.
	var previous unsafe.Pointer
	if err := d.call("cuCtxGetCurrent", func(f unsafe.Pointer) C.int { return C.call_p(f, unsafe.Pointer(&previous)) }); err != nil {
		return 0, 0, err
	}
	if err := d.setCurrent(context); err != nil {
		return 0, 0, err
	}
	defer func() { err = errors.Join(err, d.setCurrent(previous)) }()

	var freeBytes, totalBytes C.size_t
	err = d.call("cuMemGetInfo_v2", func(f unsafe.Pointer) C.int {
		return C.call_pp(f, unsafe.Pointer(&freeBytes), unsafe.Pointer(&totalBytes))
	})
	return int64(freeBytes), int64(totalBytes), err
}

func (d driver) setCurrent(context unsafe.Pointer) error {
	return d.call("cuCtxSetCurrent", func(f unsafe.Pointer) C.int { return C.call_p(f, context) })
}

// get calls a driver function whose only argument is a pointer to an int result, such as cuDeviceGetCount.
func (d driver) get(name string, result *C.int) error {
	return d.call(name, func(f unsafe.Pointer) C.int { return C.call_p(f, unsafe.Pointer(result)) })
}

// call looks up a driver function by name, and passes its address to invoke. It turns a failing CUresult into an
// error with advice.
func (d driver) call(name string, invoke func(function unsafe.Pointer) C.int) error {
	function := d.symbol(name)
	if function == nil {
		return fmt.Errorf("NVIDIA's driver has no function %s; upgrade it", name)
	}

	if result := invoke(function); result != 0 {
		return WithFix(fmt.Errorf("%s has failed with %s", name, d.errorName(result)))
	}
	return nil
}

// errorName returns the name of a CUresult, such as CUDA_ERROR_OUT_OF_MEMORY.
func (d driver) errorName(result C.int) string {
	// The CUDA toolkit ships a stub of libcuda, meant only for linking. All its functions fail with this code,
	// including cuGetErrorName, so the code's name has to be spelled out here.
	const stubLibrary = 34
	if result == stubLibrary {
		return "CUDA_ERROR_STUB_LIBRARY"
	}

	if cuGetErrorName := d.symbol("cuGetErrorName"); cuGetErrorName != nil {
		var name *C.char
		status := C.call_ip(cuGetErrorName, result, unsafe.Pointer(&name))
		if status == 0 {
			return C.GoString(name)
		}
	}
	return fmt.Sprint("error ", result)
}
