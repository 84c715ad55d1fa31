package offload

import (
	"errors"
	"slices"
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

// Execute implements compute.Executable. Each donated input must be aliased with an output. If the program runs out of
// memory, it may have changed them: the error is then ErrDonationLost.
func (p *program) Execute(inputs []compute.Buffer, donate []bool, _ compute.DeviceNum) (outputs []compute.Buffer, err error) {
	d, in := p.device, own(inputs)
	d.running.Lock()
	defer d.running.Unlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	defer d.pin(in)()
	c := call{program: p, in: in, donate: donate, bytes: p.bytes}
	var inputBytes int64
	for i, b := range in {
		inputBytes += b.size()
		if donate != nil && donate[i] {
			c.bytes -= b.size()
		}
	}
	err = d.retry(inputBytes+c.bytes, func() error {
		outputs, err = c.attempt()
		return err
	})
	return outputs, err
}

// ErrDonationLost is in the chain of the error of a program with donated inputs that has run out of memory. The Device
// uses less now, so the caller can compute those inputs again, and repeat the program.
var ErrDonationLost = errors.New("a donated input is lost")

// afterDonation is the error of a program that cannot be repeated with the same inputs.
type afterDonation struct{ error }

// call is one execution of a program.
type call struct {
	program *program
	in      []*buffer
	donate  []bool
	bytes   int64 // that it needs besides its inputs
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
func (c call) attempt() ([]compute.Buffer, error) {
	d, onDevice := c.program.device, make([]compute.Buffer, len(c.in))
	for i, b := range c.in {
		if err := d.load(b, working); err != nil {
			return nil, err
		}
		onDevice[i] = b.onDevice
	}
	if err := d.makeRoom(c.bytes, working); err != nil {
		return nil, err
	}
	outputs, err := c.run(onDevice)
	if err != nil && slices.Contains(c.donate, true) {
		return nil, afterDonation{err}
	}
	if err != nil {
		return nil, err
	}
	d.stats.Programs++
	d.budget.ran()
	for i, donated := range c.donate {
		if donated {
			c.in[i].host = nil
			_ = d.release(c.in[i]) // the backend has taken it
		}
	}
	for i, output := range outputs {
		b := &buffer{device: d, shape: c.program.Outputs()[i], role: working}
		d.admit(b, output)
		outputs[i] = b
	}
	return outputs, nil
}

// run runs the program, and prefetches meanwhile. It gives up d.mu for that time.
func (c call) run(inputs []compute.Buffer) ([]compute.Buffer, error) {
	d := c.program.device
	d.reserve(c.bytes)
	defer d.reserve(-c.bytes)
	d.mu.Unlock()
	defer d.mu.Lock()
	var prefetching sync.WaitGroup
	prefetching.Go(d.prefetch)
	defer prefetching.Wait()
	return c.program.Executable.Execute(inputs, c.donate, d.number)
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
