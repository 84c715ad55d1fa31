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

	p := &program{Executable: x, device: b.device, temporaryBytes: b.device.options.Temporary(x)}
	for _, shape := range x.Outputs() {
		p.outputBytes = append(p.outputBytes, int64(shape.ByteSize()))
	}
	return p, nil
}

// program wraps an executable. Before each execution it uploads the inputs, and evicts other buffers as needed.
type program struct {
	compute.Executable
	device         *Device
	temporaryBytes int64   // size of the scratch memory
	outputBytes    []int64 // size of each output
}

// Unwrap returns the backend's own executable.
func (p *program) Unwrap() compute.Executable { return p.Executable }

// Execute implements compute.Executable. donate[i] lets the program overwrite input i, and the program must have
// been compiled to reuse that input's memory for an output. If such a program runs out of memory, its donated
// inputs may already be overwritten, so Execute returns ErrDonationLost instead of retrying.
func (p *program) Execute(inputs []compute.Buffer, donate []bool, _ compute.DeviceNum) (outputs []compute.Buffer, err error) {
	d := p.device
	in := asBuffers(inputs)

	unpinRemote, err := d.fetchRemote(in)
	defer unpinRemote()
	if err != nil {
		return nil, err
	}

	d.running.Lock()
	defer d.running.Unlock()
	d.mu.Lock()
	defer d.mu.Unlock()
	unpin := d.pin(in)
	defer unpin()

	c := call{program: p, in: in, donate: donate, allocations: p.allocationSizes(in, donate)}
	for _, size := range c.allocations {
		c.bytes += size
	}

	var inputBytes int64
	for _, b := range in {
		inputBytes += b.size()
	}

	err = d.retry(inputBytes+c.bytes, func() error {
		outputs, err = c.attempt()
		return err
	})
	return outputs, d.explain(err)
}

// allocationSizes returns the size in bytes of each allocation that an execution makes: first the scratch memory,
// then the outputs. Each donated input is assumed to be reused for an output of the same size, which then counts as 0.
func (p *program) allocationSizes(inputs []*buffer, donate []bool) []int64 {
	outputBytes := slices.Clone(p.outputBytes)
	for i, b := range inputs {
		if donate == nil || !donate[i] {
			continue
		}
		if j := slices.Index(outputBytes, b.size()); j >= 0 {
			outputBytes[j] = 0
		}
	}
	return append([]int64{p.temporaryBytes}, outputBytes...)
}

// ErrDonationLost is wrapped by the error of a program with donated inputs that has run out of memory. The Device
// has lowered its budget, so the caller can compute those inputs again, and repeat the program.
var ErrDonationLost = errors.New("a donated input is lost")

// afterDonation wraps the error of a program that was started with donated inputs. It tells Device.retry not to
// run the program again, because those inputs may be overwritten.
type afterDonation struct{ error }

// call is one execution of a program.
type call struct {
	program *program
	in      []*buffer
	donate  []bool

	allocations []int64 // size of each allocation that the call makes, in bytes
	bytes       int64   // sum of the allocations
}

// pin marks buffers as just used, and protects them from eviction until unpin is called.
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

// prepare uploads the inputs, and evicts other buffers until the outputs and the temporary memory fit.
func (c call) prepare() error {
	d := c.program.device
	d.awaitRoom(c.in, c.allocations)

	// A copy from another device has arrived after the check. That is so rare that the host's copy can replace it.
	for _, b := range c.in {
		if b.isUnchecked {
			if err := d.release(b); err != nil {
				return err
			}
		}
	}

	placed, err := c.place()
	if err != nil {
		return err
	}
	if placed {
		return nil
	}

	// The inputs themselves may be fragmenting the memory. Evict everything, and upload them again side by side.
	sizes := slices.Concat(c.allocations, sizesOf(c.in))
	if err := d.compact(blockFor(sizes...)); err != nil {
		return err
	}

	for _, b := range c.in {
		if err := d.load(b, none); err != nil {
			return err
		}
	}
	return d.checkFree(c.bytes, slices.Max(c.allocations))
}

// place uploads the missing inputs, and evicts other buffers to free a block for c.allocations. Inputs that are
// already on the device stay at their addresses. place returns false if it cannot free a large enough block.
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
	if err != nil {
		if slices.Contains(c.donate, true) {
			return nil, afterDonation{error: err}
		}
		return nil, err
	}

	d.stats.Programs++
	d.budget.ran()

	for i, donated := range c.donate {
		if donated {
			c.in[i].host = nil
			_ = d.release(c.in[i]) // The program has consumed the device's copy, so only the bookkeeping matters.
		}
	}

	for i, output := range outputs {
		b := &buffer{device: d, shape: c.program.Outputs()[i], role: working}
		d.admit(b, output)
		outputs[i] = b
	}
	return outputs, nil
}

// run executes the program, and meanwhile prefetches the buffers for the next one. d.mu is held on entry and on
// return.
//
// d.mu should be unlocked while the program runs, so that other goroutines can copy buffers. But if it were
// unlocked too early, an upload could take the memory that prepare has just freed for the program. The backend
// allocates that memory inside Execute, which blocks this goroutine. So run hands the locked mutex to a second
// goroutine, which waits until the program has allocated its memory, prefetches, and then unlocks d.mu.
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

	// Take d.mu back when the program and the second goroutine have both finished.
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
		// The program may have signalled its launch before it ended. Discard that signal, or the next call would
		// mistake it for the launch of the next program.
		select {
		case <-launched:
		default:
		}
	}
}

// prefetch uploads the buffers that were passed to Prefetch. To fit them, it may evict weights, and results that
// were passed to Park. It gives up silently on an error, because the program that needs the buffer repeats the
// upload, and reports the error. d.mu is held.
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

	// The buffers fit only if others are evicted. Eviction must not overlap a copy, so skip the prefetch if one is running.
	if d.isCopying() {
		return
	}

	// Evict and upload synchronously. The inputs of the running program are pinned now, so they cannot be evicted.
	d.loadWhatFits(wanted, weights)
}
