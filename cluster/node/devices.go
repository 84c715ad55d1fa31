package node

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"carillon/model"
	"carillon/model/backend"
	"carillon/train"
)

// device is a GPU, a TPU chip or the host's cores, with the job's model on it.
type device struct {
	*model.Session
	backend  *backend.Backend
	lanes    int         // whose passes are open; guarded by devices.mu
	expected []byte      // its result of the test batch
	wrong    atomic.Bool // it has had another one
}

// use marks the device as busy until done is called.
func (d *device) use() (done func()) { return d.backend.Offload().Use() }

// devices are those of a node that work. A node continues without one that has failed
// (docs/internals/protocol.md#a-machine-is-one-node).
type devices struct {
	log *slog.Logger

	mu  sync.Mutex
	all []*device // never empty
}

func (s *devices) working() []*device {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.all)
}

func (s *devices) workingSessions() (all []*model.Session) {
	for _, d := range s.working() {
		all = append(all, d.Session)
	}
	return all
}

// take returns the device with the fewest lanes, for one more.
func (s *devices) take() *device {
	s.mu.Lock()
	defer s.mu.Unlock()
	d := slices.MinFunc(s.all, func(a, b *device) int { return cmp.Compare(a.lanes, b.lanes) })
	d.lanes++
	return d
}

// release undoes take when the lane has ended.
func (s *devices) release(d *device) {
	s.mu.Lock()
	defer s.mu.Unlock()
	d.lanes--
}

// failed returns a device's error, which may be nil. Unless it is the last device, it is not used again, and the error
// wraps train.ErrDeviceLost. So an error that is not the device's fault ends the node after all have had it.
func (s *devices) failed(d *device, err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil || len(s.all) == 1 && s.all[0] == d {
		return err
	}
	if i := slices.Index(s.all, d); i >= 0 {
		s.all = slices.Delete(s.all, i, i+1)
		s.log.Error("a device has failed; this node continues without it", "device", d.backend.Number(), "left", len(s.all), "error", err)
	}
	return fmt.Errorf("%w: number %d: %w", train.ErrDeviceLost, d.backend.Number(), err)
}

// keepMatching takes each working device's fingerprint or error, and keeps those with the job's fingerprint (hex; "" if it has
// none yet), or else with the most common one, which it returns. A tie is an error: the wrong device cannot be told.
func (s *devices) keepMatching(sums [][32]byte, errs []error, ofJob string) (common [32]byte, _ error) {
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
	for i, d := range s.working() {
		if errs[i] != nil || sums[i] != common {
			mismatch := fmt.Errorf("its fingerprint on the test batch is %.8x, but that of the other devices is %.8x", sums[i], common)
			_ = s.failed(d, cmp.Or(errs[i], mismatch))
		}
	}
	return common, nil
}
