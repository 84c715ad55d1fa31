package offload

import (
	"sync"

	"github.com/gomlx/compute"
)

// Builder implements compute.Backend.
func (d *Device) Builder(name string) compute.Builder { return builder{d.Backend.Builder(name), d} }

type builder struct {
	compute.Builder
	device *Device
}

func (b builder) Compile() (compute.Executable, error) {
	x, err := b.Builder.Compile()
	if err != nil {
		return nil, err
	}
	p := &program{Executable: x, device: b.device, bytes: b.device.temporary(x)}
	for _, shape := range x.Outputs() {
		p.bytes += int64(shape.ByteSize())
	}
	return p, nil
}

// program is an executable that makes room for itself.
type program struct {
	compute.Executable
	device *Device
	bytes  int64 // of its outputs and its temporary memory
}

// Unwrap returns the backend's own executable.
func (p *program) Unwrap() compute.Executable { return p.Executable }

// Execute implements compute.Executable. No input is donated.
func (p *program) Execute(inputs []compute.Buffer, _ []bool, _ compute.DeviceNum) (outputs []compute.Buffer, err error) {
	d, in, need := p.device, own(inputs), p.bytes
	d.running.Lock()
	defer d.running.Unlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	defer d.pin(in)()
	for _, b := range in {
		need += b.size()
	}
	err = d.retry(need, func() error {
		outputs, err = p.attempt(in)
		return err
	})
	return outputs, err
}

// pin keeps buffers from being evicted, until unpin is called.
func (d *Device) pin(all []*buffer) (unpin func()) {
	for _, b := range all {
		d.clock++
		b.pins++
		b.lastUse = d.clock
	}
	return func() {
		for _, b := range all {
			b.pins--
		}
	}
}

// attempt brings the inputs to the device, and runs the program.
func (p *program) attempt(in []*buffer) ([]compute.Buffer, error) {
	d, onDevice := p.device, make([]compute.Buffer, len(in))
	for i, b := range in {
		if err := d.load(b, working); err != nil {
			return nil, err
		}
		onDevice[i] = b.onDevice
	}
	if err := d.makeRoom(p.bytes, working); err != nil {
		return nil, err
	}
	outputs, err := p.run(onDevice)
	for i, output := range outputs {
		b := &buffer{device: d, shape: p.Outputs()[i], role: working}
		d.admit(b, output)
		outputs[i] = b
	}
	return outputs, err
}

// run runs the program, and prefetches meanwhile. It gives up d.mu for that time.
func (p *program) run(inputs []compute.Buffer) ([]compute.Buffer, error) {
	d := p.device
	d.reserve(p.bytes)
	defer d.reserve(-p.bytes)
	d.mu.Unlock()
	defer d.mu.Lock()
	var prefetching sync.WaitGroup
	prefetching.Go(d.prefetch)
	defer prefetching.Wait()
	return p.Executable.Execute(inputs, nil, d.number)
}

// prefetch loads the next buffers, as far as parked results and weights can make room. It stops at an error, which
// the program that needs the buffer will get again.
func (d *Device) prefetch() {
	d.mu.Lock()
	defer d.mu.Unlock()
	next := d.next
	d.next = nil
	defer d.pin(next)()
	for _, b := range next {
		if b.onDevice == nil && (d.makeRoom(b.size(), weights) != nil || !d.fits(b.size()) || d.load(b, none) != nil) {
			return
		}
	}
}
