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

// Pool holds the working devices of a node. If a device fails, the node continues without it
// (cluster/PROTOCOL.md#a-machine-is-one-node). A Pool is safe for concurrent use.
type Pool struct {
	log *slog.Logger

	mu      sync.Mutex
	devices []*device // never empty
}

// device is a Device with what is known of its health.
type device struct {
	Device
	calls           atomic.Int64 // number of calls that have not returned
	hasWrongResults atomic.Bool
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

// Faulty returns the numbers of the devices that have computed wrong results, or are in a call that has not
// returned. If all devices are faulty it returns nil, which stands for the whole machine.
func (p *Pool) Faulty() (numbers []int) {
	working := p.working()
	for _, d := range working {
		if d.calls.Load() > 0 || d.hasWrongResults.Load() {
			numbers = append(numbers, d.Number())
		}
	}

	if len(numbers) == len(working) {
		return nil
	}
	return numbers
}

// remove takes a failed device out of the pool, and wraps its error in errDeviceLost, so that the work is repeated.
// The last device is never removed. Its error is wrapped in ErrDeviceFailed, which ends the node. So an error that
// would occur on any device is repeated at most once per device.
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

// KeepMatching removes the devices whose test batch has failed or has given a deviating fingerprint, and returns
// the fingerprint of the remaining devices. fingerprints and errs have one element per device.
//
// jobFingerprint (in hex, or "" if the job has none yet) is taken to be correct if any device matches it.
// Otherwise the most common fingerprint wins. A tie is an error, because either side may be wrong.
func (p *Pool) KeepMatching(fingerprints [][32]byte, errs []error, jobFingerprint string) (common [32]byte, _ error) {
	votes := map[[32]byte]int{}
	for i, f := range fingerprints {
		if errs[i] == nil {
			votes[f]++
		}
	}
	if len(votes) == 0 {
		return common, errs[0]
	}

	// The job's fingerprint wins against any majority.
	for f := range votes {
		if hex.EncodeToString(f[:]) == jobFingerprint {
			votes[f] = len(fingerprints)
		}
	}

	common = slices.MaxFunc(fingerprints, func(a, b [32]byte) int { return cmp.Compare(votes[a], votes[b]) })
	isTie := slices.ContainsFunc(fingerprints, func(f [32]byte) bool { return f != common && votes[f] == votes[common] })
	if isTie {
		return common, fmt.Errorf("this machine's devices give different results on the test batch, and none has a majority "+
			"(fingerprints %.4x); one is faulty, or they are of different kinds: use only some of them", fingerprints)
	}

	for i, d := range p.working() {
		err := errs[i]
		if err == nil && fingerprints[i] != common {
			err = fmt.Errorf("its fingerprint on the test batch is %.8x, but that of the other devices is %.8x", fingerprints[i], common)
		}
		if err != nil {
			_ = p.remove(d, err) // remove logs the error.
		}
	}
	return common, nil
}
