// Package fakegpu makes a backend on the host behave like a GPU, so that the code for devices can run without one.
//
// The fake GPU shares no buffers with the host, and fails as a device does when its memory is full. Its bfloat16
// matmuls accumulate in float32, and it computes what cuDNN's flash attention is documented to compute. It does not
// reproduce a real device's speed or exact rounding.
package fakegpu

import (
	"errors"
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/shapes"

	"carillon/internal/flash"
)

// device is a fake GPU. It keeps its own count of the memory in use, so that a mistake in the accounting of package
// offload leads to an out-of-memory error, as on a real GPU.
type device struct {
	compute.Backend
	limit     int64
	temporary func(compute.Executable) int64
	used      atomic.Int64

	stagingMu sync.Mutex
	staging   []uint64 // holds a copy from another device on its way

	fault   Fault
	speed   Speed
	runs    atomic.Int64  // number of programs run so far
	sending chan struct{} // held during a timed copy to another device
}

// New wraps the host backend in a fake GPU with limit bytes of memory; 0 means no limit. The function temporary
// returns the scratch memory that a program needs besides its inputs and outputs.
func New(host compute.Backend, limit int64, temporary func(compute.Executable) int64, fault Fault) compute.Backend {
	return &device{Backend: host, limit: limit, temporary: temporary, fault: fault}
}

// Speed is the time that a fake GPU adds to its operations. The zero value adds none.
type Speed struct {
	Program func(inputs []shapes.Shape) time.Duration
	Copy    float64 // bytes per second, in each direction
	Peer    float64 // bytes per second that a device sends to the others, to one at a time
}

// NewTimed wraps the host backend in a fake GPU with unlimited memory and the given speed.
func NewTimed(host compute.Backend, speed Speed) compute.Backend {
	noScratch := func(compute.Executable) int64 { return 0 }
	return &device{Backend: host, temporary: noScratch, speed: speed, sending: make(chan struct{}, 1)}
}

// awaitCopy sleeps for the duration of a copy at a rate. Small copies, such as a batch's tokens, take no time.
func awaitCopy(bytes int64, rate float64) {
	if rate > 0 && bytes > smallCopy {
		time.Sleep(time.Duration(float64(bytes) / rate * float64(time.Second)))
	}
}

const smallCopy = 1 << 10 // bytes

func (d *device) allocate(bytes int64) error {
	if used := d.used.Add(bytes); d.limit > 0 && used > d.limit {
		d.used.Add(-bytes)
		return fmt.Errorf("out of memory: the fake GPU has %d bytes, %d are in use, and %d more were requested", d.limit, used-bytes, bytes)
	}
	return nil
}

func (d *device) HasSharedBuffers() bool { return false }

func (d *device) Capabilities() compute.Capabilities {
	return flash.WithCapability(d.Backend.Capabilities())
}

func (d *device) BufferFromFlatData(number compute.DeviceNum, flat any, shape shapes.Shape) (compute.Buffer, error) {
	b, err := d.newBuffer(number, flat, shape)
	if err != nil {
		return nil, err
	}

	awaitCopy(b.size, d.speed.Copy)
	return b, nil
}

func (d *device) newBuffer(number compute.DeviceNum, flat any, shape shapes.Shape) (*buffer, error) {
	size := int64(shape.ByteSize())
	if err := d.allocate(size); err != nil {
		return nil, err
	}

	b, err := d.Backend.BufferFromFlatData(number, flat, shape)
	if err != nil {
		d.used.Add(-size)
		return nil, err
	}
	return &buffer{Buffer: b, device: d, size: size}, nil
}

// CopyFrom copies a buffer of another fake GPU to this one, whose number is to.
func (d *device) CopyFrom(other compute.Buffer, to compute.DeviceNum) (compute.Buffer, error) {
	source := other.(*buffer)
	b, err := d.copyThroughStaging(source, to)
	if err != nil {
		return nil, err
	}

	if sender := source.device; sender.speed.Peer > 0 {
		sender.sending <- struct{}{}
		awaitCopy(b.size, sender.speed.Peer)
		<-sender.sending
	}
	return b, nil
}

// copyThroughStaging copies a buffer by way of d.staging. A real GPU needs no host memory for this, so the fake one must not make
// garbage that a test would count.
func (d *device) copyThroughStaging(source *buffer, to compute.DeviceNum) (*buffer, error) {
	shape, err := source.Shape()
	if err != nil {
		return nil, err
	}

	d.stagingMu.Lock()
	defer d.stagingMu.Unlock()

	if words := int(source.size/8) + 1; len(d.staging) < words {
		d.staging = make([]uint64, words)
	}
	flat := reflect.SliceAt(shape.DType.GoType(), reflect.ValueOf(d.staging).UnsafePointer(), shape.Size())
	if err := source.Buffer.ToFlatData(flat.Interface()); err != nil {
		return nil, err
	}

	if d.has(spoilsCopies) && flat.Len() > 0 {
		*(*byte)(flat.UnsafePointer()) ^= 1
	}
	return d.newBuffer(to, flat.Interface(), shape)
}

// has reports whether the device has a fault of this kind by now.
func (d *device) has(kind string) bool { return d.fault.kind == kind && d.runs.Load() >= d.fault.after }

type buffer struct {
	compute.Buffer
	device *device
	size   int64
}

func (b *buffer) ToFlatData(flat any) error {
	if _, isFloat32 := flat.([]float32); isFloat32 && b.size > smallCopy && b.device.has(failsDownloads) {
		return errors.New("the fake GPU fails to download, as requested")
	}

	awaitCopy(b.size, b.device.speed.Copy)
	return b.Buffer.ToFlatData(flat)
}

func (b *buffer) Finalize() error {
	b.device.used.Add(-b.size)
	b.size = 0
	return b.Buffer.Finalize()
}

func (d *device) Builder(name string) compute.Builder {
	return builder{Builder: d.Backend.Builder(name), device: d}
}

type builder struct {
	compute.Builder
	device *device
}

func (b builder) Main() compute.Function {
	return function{Function: b.Builder.Main(), dividesInexactly: b.device.has(dividesInexactly)}
}

func (b builder) Compile() (compute.Executable, error) {
	x, err := b.Builder.Compile()
	if err != nil {
		return nil, err
	}
	return &program{Executable: x, device: b.device}, nil
}

type program struct {
	compute.Executable
	device *device
}

// Unwrap returns the host's executable.
func (p *program) Unwrap() compute.Executable { return p.Executable }

func (p *program) Execute(inputs []compute.Buffer, donate []bool, number compute.DeviceNum) ([]compute.Buffer, error) {
	d := p.device
	need := d.temporary(p.Executable)
	for _, shape := range p.Outputs() {
		need += int64(shape.ByteSize())
	}

	onHost := make([]compute.Buffer, len(inputs))
	var donated []*buffer
	for i, input := range inputs {
		b := input.(*buffer)
		onHost[i] = b.Buffer
		if donate != nil && donate[i] {
			donated = append(donated, b)
			need -= b.size
		}
	}

	if err := d.allocate(need); err != nil {
		return nil, err
	}

	if d.speed.Program != nil {
		_, inputShapes := p.Inputs()
		time.Sleep(d.speed.Program(inputShapes))
	}

	execute := func() ([]compute.Buffer, error) { return p.Executable.Execute(onHost, donate, number) }
	outputs, err := d.fault.run(d.runs.Add(1), d.Backend, execute)

	// The reservation above covered scratch memory and outputs. Release it, except for the outputs, which live on.
	released := need
	for i, b := range outputs {
		size := int64(p.Outputs()[i].ByteSize())
		outputs[i] = &buffer{Buffer: b, device: d, size: size}
		released -= size
	}
	if err == nil {
		// The program has consumed the donated inputs. Release their bytes here, and set their sizes to 0, so that
		// Finalize does not release them a second time.
		for _, b := range donated {
			released += b.size
			b.size = 0
		}
	}
	d.used.Add(-released)

	return outputs, err
}
