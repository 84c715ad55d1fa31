package engine

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
)

// Pool is the devices of a node that work. A node continues without one that has failed
// (cluster/PROTOCOL.md#a-machine-is-one-node). A Pool is safe for concurrent use.
type Pool struct {
	log *slog.Logger

	mu      sync.Mutex
	devices []*device // never empty
}

// device is a Device with what is known of its health.
type device struct {
	Device
	calls atomic.Int64 // the calls that have not returned
	wrong atomic.Bool  // whether it has computed a wrong result
}

// NewPool returns a pool of at least one device. log gets an entry for each device that fails.
func NewPool(log *slog.Logger, devices ...Device) *Pool {
	p := &Pool{log: log}
	for _, d := range devices {
		p.devices = append(p.devices, &device{Device: d})
	}
	return p
}

func (p *Pool) working() []*device {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.devices)
}

// Working returns the numbers of the devices that work.
func (p *Pool) Working() (numbers []int) {
	for _, d := range p.working() {
		numbers = append(numbers, d.Number())
	}
	return numbers
}

// Faulty returns the numbers of the devices that have computed wrong results, or are in a call that has not returned. It
// returns nil if that is true of all.
func (p *Pool) Faulty() (numbers []int) {
	working := p.working()
	for _, d := range working {
		if d.calls.Load() > 0 || d.wrong.Load() {
			numbers = append(numbers, d.Number())
		}
	}

	if len(numbers) == len(working) {
		return nil
	}
	return numbers
}

// remove takes a device out of the pool because of an error, unless it is the last one. It wraps the error in errDeviceLost or
// ErrDeviceFailed. So an error that is not the device's fault ends the node after all devices have had it.
func (p *Pool) remove(d *device, err error) error {
	p.mu.Lock()
	defer p.mu.Unlock()

	if i := slices.Index(p.devices, d); i >= 0 {
		if len(p.devices) == 1 {
			return fmt.Errorf("%w: %w", ErrDeviceFailed, err)
		}

		p.devices = slices.Delete(p.devices, i, i+1)
		p.log.Error("a device has failed; this node continues without it", "device", d.Number(), "left", len(p.devices), "error", err)
	}
	return fmt.Errorf("%w: number %d: %w", errDeviceLost, d.Number(), err)
}

// KeepMatching takes each device's fingerprint or error. It keeps the devices that have the job's fingerprint (in hex; "" if the
// job has none yet), or else the most common one, and returns it. A tie is an error, because either side may be wrong.
func (p *Pool) KeepMatching(sums [][32]byte, errs []error, ofJob string) (common [32]byte, _ error) {
	count := map[[32]byte]int{}
	for i, sum := range sums {
		if errs[i] == nil {
			count[sum]++
		}
	}
	if len(count) == 0 {
		return common, errs[0]
	}

	for sum := range count {
		if hex.EncodeToString(sum[:]) == ofJob {
			count[sum] = len(sums)
		}
	}

	common = slices.MaxFunc(sums, func(a, b [32]byte) int { return cmp.Compare(count[a], count[b]) })
	if slices.ContainsFunc(sums, func(sum [32]byte) bool { return sum != common && count[sum] == count[common] }) {
		return common, fmt.Errorf("this machine's devices give different results on the test batch, and none has a majority "+
			"(fingerprints %.4x); one is faulty, or they are of different kinds: use only some of them", sums)
	}

	for i, d := range p.working() {
		if errs[i] != nil || sums[i] != common {
			mismatch := fmt.Errorf("its fingerprint on the test batch is %.8x, but that of the other devices is %.8x", sums[i], common)
			_ = p.remove(d, cmp.Or(errs[i], mismatch)) // It logs the error.
		}
	}
	return common, nil
}
