//go:build cgo && linux && (amd64 || arm64)

package backend

import (
	"errors"
	"fmt"
	"reflect"
	"unsafe"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	"github.com/gomlx/go-xla/compute/xla"
	"github.com/gomlx/go-xla/pjrt"
	"github.com/gomlx/go-xla/stablehlo"
	"github.com/gomlx/gomlx/core/graph"
)

// This file uses unexported fields of go-xla and GoMLX for what their APIs do not offer. UPGRADING.md lists each
// field, and the test that fails if it changes.

// xla returns the go-xla backend that b computes on. It returns false for the Go backend and for devices.
func (b *Backend) xla() (*xla.Backend, bool) {
	if o, ok := b.compute.(ordered); ok {
		return o.Backend, true
	}
	be, ok := b.compute.(*xla.Backend)
	return be, ok
}

// CanView reports whether the backend can compute on existing host memory without copying it, which View needs.
func (b *Backend) CanView() bool {
	be, ok := b.xla()
	return ok && b.Kind() == CPU && be.HasSharedBuffers()
}

// View returns a buffer with the given shape that shares the memory of x. x must be
// pinned or outside of Go's heap, start at a multiple of ViewAlignment, and not change
// until the buffer is finalized.
func (b *Backend) View(x []float32, shape shapes.Shape) (compute.Buffer, error) {
	if !b.CanView() {
		return nil, fmt.Errorf("the %s backend cannot use existing memory: %w", b.Kind(), errors.ErrUnsupported)
	}

	at := uintptr(unsafe.Pointer(unsafe.SliceData(x)))
	if shape.DType != dtypes.Float32 || shape.Size() != len(x) || at%ViewAlignment != 0 {
		return nil, fmt.Errorf("view of %d numbers at address %#x as %v: expected as many float32, at a multiple of %d",
			len(x), at, shape, ViewAlignment)
	}

	// The PJRT client can wrap any memory, but xla.Backend offers that only for memory that it has allocated.
	be, _ := b.xla()
	client := *field[*pjrt.Client](be, "client")
	view, err := client.CreateViewOfDeviceBuffer(unsafe.Pointer(unsafe.SliceData(x)), shape.DType, shape.Dimensions)
	if err != nil {
		return nil, err
	}

	buffer := &xla.Buffer{}
	*field[*xla.Backend](buffer, "backend") = be
	*field[*pjrt.Buffer](buffer, "pjrtBuffer") = view
	return buffer, nil
}

// ProgramID identifies the compiled program behind an executable. Executables with identical graphs share one
// compiled program, and so have the same ID. 0 means that the ID is unknown.
func (b *Backend) ProgramID(x compute.Executable) uintptr {
	switch x := innermost(x).(type) {
	case externalExecutable:
		return x.ProgramID()
	case *xla.Executable:
		wrapper := fieldValue(reflect.ValueOf(loadedOf(x)), "wrapper")
		return uintptr(handleIn(wrapper, "c", "PJRT_LoadedExecutable"))
	}
	return 0
}

// temporaryBytes returns the memory that a program needs besides its inputs and outputs, according to its compiler.
func temporaryBytes(x compute.Executable) int64 {
	switch x := innermost(x).(type) {
	case externalExecutable:
		return x.TemporaryBytes()
	case *xla.Executable:
		return loadedOf(x).OnDeviceMemoryUsageStats.Temporary
	}
	return 0
}

// externalExecutable is a program for a device that the machine does not have. Such a program is built with the Absent
// backend, and compiled outside of go-xla.
type externalExecutable interface {
	ProgramID() uintptr
	TemporaryBytes() int64
}

// innermost returns the executable without the wrappers of packages offload and fakegpu.
func innermost(x compute.Executable) compute.Executable {
	if wrapper, ok := x.(interface{ Unwrap() compute.Executable }); ok {
		return innermost(wrapper.Unwrap())
	}
	return x
}

func loadedOf(x *xla.Executable) *pjrt.LoadedExecutable {
	return *field[*pjrt.LoadedExecutable](x, "exec")
}

// Alias makes XLA write the output with the given index into the memory of a parameter of equal shape. The caller
// of Execute must then donate that input, or XLA copies it first. Alias returns false if the backend is not XLA.
func Alias(parameter *graph.Node, output int) bool {
	node, ok := valueOf(parameter).(*xla.Node)
	if !ok {
		return false
	}

	value := *field[*stablehlo.Value](node, "value")
	if value.Attributes == nil {
		value.Attributes = map[string]any{}
	}
	value.Attributes["tf.aliasing_output"] = int32(output)
	return true
}

// valueOf returns the compute.Value that a GoMLX node wraps.
func valueOf(x *graph.Node) compute.Value {
	impl := fieldValue(reflect.ValueOf(x), "impl") // Its type is in an internal package.
	node := reflect.NewAt(impl.Type().Elem(), impl.UnsafePointer()).Interface()
	return (*field[[]compute.Value](node, "outputOps"))[0]
}
