package offload

import (
	"errors"
	"slices"
	"sync"

	"github.com/gomlx/compute"
)

// Builder implements compute.Backend.
func (d *Device) Builder(name string) compute.Builder {
	return builder{Builder: d.Backend.Builder(name), device: d}
}

type builder struct {
	compute.Builder
	device *Device
}

func (b builder) Compile() (compute.Executable, error) {
	x, err := b.Builder.Compile()
	if err != nil {
		return nil, b.device.explain(err)
	}

	p := &program{Executable: x, device: b.device, allocations: []int64{b.device.options.Temporary(x)}}
	for _, shape := range x.Outputs() {
		p.allocations = append(p.allocations, int64(shape.ByteSize()))
	}
	return p, nil
}

// program is an executable that makes room for itself.
type program struct {
	compute.Executable
	device      *Device
	allocations []int64 // the bytes of its temporary memory, and of each output
}

// Unwrap returns the backend's own executable.
func (p *program) Unwrap() compute.Executable { return p.Executable }

// Execute implements compute.Executable. Each donated input must be aliased with an output. If the program runs out of
// memory, it may have changed them: the error is then ErrDonationLost.
func (p *program) Execute(inputs []compute.Buffer, donate []bool, _ compute.DeviceNum) (outputs []compute.Buffer, err error) {
	d := p.device
	in := asBuffers(inputs)

	d.running.Lock()
	defer d.running.Unlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	unpin := d.pin(in)
	defer unpin()

	c := call{program: p, in: in, donate: donate, allocations: slices.Clone(p.allocations)}
	var inputBytes int64
	for i, b := range in {
		inputBytes += b.size()

		// An output of the same size reuses the memory of a donated input.
		if donate != nil && donate[i] {
			if j := slices.Index(c.allocations[1:], b.size()); j >= 0 {
				c.allocations[1+j] = 0
			}
		}
	}
	for _, size := range c.allocations {
		c.bytes += size
	}

	err = d.retry(inputBytes+c.bytes, func() error {
		outputs, err = c.attempt()
		return err
	})
	return outputs, d.explain(err)
}

// ErrDonationLost is wrapped by the error of a program with donated inputs that has run out of memory. The Device
// has lowered its budget, so the caller can compute those inputs again, and repeat the program.
var ErrDonationLost = errors.New("a donated input is lost")

// afterDonation is the error of a program that cannot be repeated with the same inputs.
type afterDonation struct{ error }

// call is one execution of a program.
type call struct {
	program *program
	in      []*buffer
	donate  []bool

	allocations []int64 // size of each allocation that the call makes, in bytes
	bytes       int64   // sum of the allocations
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

// prepare brings the inputs to the device, and makes room for the outputs and the temporary memory.
func (c call) prepare() error {
	d := c.program.device
	d.awaitRoom(c.in, c.allocations)

	placed, err := c.place()
	if err != nil {
		return err
	}
	if placed {
		return nil
	}

	all := slices.Clone(c.allocations)
	for _, b := range c.in {
		all = append(all, b.size())
	}
	if err := d.compact(blockFor(all...)); err != nil {
		return err
	}

	for _, b := range c.in {
		if err := d.load(b, none); err != nil {
			return err
		}
	}
	return d.checkFree(c.bytes, slices.Max(c.allocations))
}

// place uploads the missing inputs and makes room for the allocations, without moving the inputs that are already
// on the device. It returns false if no free block is large enough.
func (c call) place() (bool, error) {
	d := c.program.device

	for _, b := range c.in {
		if b.onDevice != nil {
			continue
		}
		if err := d.makeRoom(b.size(), b.size(), working); err != nil {
			return false, err
		}
		if !d.hasBlock(b.size()) {
			return false, nil
		}
		if err := d.load(b, none); err != nil {
			return false, err
		}
	}

	block := blockFor(c.allocations...)
	if err := d.makeRoom(c.bytes, block, working); err != nil {
		return false, err
	}
	return d.hasBlock(block), nil
}

// attempt runs the program once.
func (c call) attempt() ([]compute.Buffer, error) {
	d := c.program.device
	if err := c.prepare(); err != nil {
		return nil, err
	}

	onDevice := make([]compute.Buffer, len(c.in))
	for i, b := range c.in {
		onDevice[i] = b.onDevice
	}

	outputs, err := c.run(onDevice)
	if err != nil && slices.Contains(c.donate, true) {
		return nil, afterDonation{error: err}
	}
	if err != nil {
		return nil, err
	}

	d.stats.Programs++
	d.budget.ran()

	for i, donated := range c.donate {
		if donated {
			c.in[i].host = nil
			_ = d.release(c.in[i]) // The backend has consumed the buffer.
		}
	}

	for i, output := range outputs {
		b := &buffer{device: d, shape: c.program.Outputs()[i], role: working}
		d.admit(b, output)
		outputs[i] = b
	}
	return outputs, nil
}

// run executes the program, and prefetches meanwhile. It releases d.mu while the program runs, but only after the
// program has allocated its memory, which an upload could otherwise take.
func (c call) run(inputs []compute.Buffer) ([]compute.Buffer, error) {
	d := c.program.device
	d.reserve(c.bytes)
	defer d.reserve(-c.bytes)

	ended := make(chan struct{})
	var prefetching sync.WaitGroup
	prefetching.Go(func() {
		d.awaitLaunch(ended)
		d.prefetch()
		d.mu.Unlock()
	})

	defer func() {
		close(ended)
		prefetching.Wait()
		d.mu.Lock()
	}()

	defer d.span(ProgramSpan)()
	return c.program.Executable.Execute(inputs, c.donate, d.options.Number)
}

// awaitLaunch waits until the running program has allocated its memory, or has ended.
func (d *Device) awaitLaunch(ended <-chan struct{}) {
	if d.options.Allocator == nil {
		return
	}

	launched := d.options.Allocator.Launched()
	select {
	case <-launched:
	case <-ended:
		// Drain the channel, so that the next program does not receive this program's signal.
		select {
		case <-launched:
		default:
		}
	}
}

// prefetch loads the next buffers, as far as parked results and weights can make room. It stops at an error, which
// the program that needs the buffer will get again. d.mu is held.
func (d *Device) prefetch() {
	next := d.next
	d.next = nil
	unpin := d.pin(next)
	defer unpin()

	wanted := missing(next)
	if len(wanted) == 0 {
		return
	}
	if d.fitsBesideCopies(sizesOf(wanted)) {
		d.uploadInBackground(wanted)
		return
	}
	if d.isCopying() {
		return
	}

	// Evicting is safe only now, while the running program's inputs are pinned.
	for _, b := range wanted {
		size := b.size()
		if err := d.makeRoom(size, size, weights); err != nil {
			return
		}
		if !d.hasRoom(size, size) {
			return
		}
		if err := d.load(b, none); err != nil {
			return
		}
	}
}
