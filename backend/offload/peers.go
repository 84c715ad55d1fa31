package offload

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/shapes"

	"carillon/internal/errcode"
)

// This file copies buffers from one device of a machine to another, without the host. On some machines, such copies silently
// corrupt their data (pytorch/pytorch#84803, jax-ml/jax#37150), so whoever uses them must check them.

// peerCopier is a backend whose devices cannot reach each other through compute.Buffer.CopyToDevice, as those of the fake GPU.
type peerCopier interface {
	CopyFrom(source compute.Buffer, to compute.DeviceNum) (compute.Buffer, error)
}

// copyFromPeer copies a buffer of the wrapped backend from another device to this one.
func (d *Device) copyFromPeer(source compute.Buffer) (_ compute.Buffer, err error) {
	defer d.span(PeerSpan)()
	defer func() {
		if err != nil && !d.hasFailedPeerCopy.Swap(true) {
			d.options.Log.Warn("a direct copy from another device has failed, and passes through the host instead", "error", err)
		}
	}()

	if copier, ok := d.Backend.(peerCopier); ok {
		return copier.CopyFrom(source, d.options.Number)
	}
	return source.CopyToDevice(d.options.Number)
}

// A peerSource has the values of a buffer on another device.
type peerSource interface {
	copyTo(d *Device) (compute.Buffer, error)
}

var errNotOnPeer = errors.New("the other device does not have the values")

// ErrNoDirectCopies is for callers that find in Stats that their copies have all passed through the host.
var ErrNoDirectCopies = errors.New("the devices cannot copy to each other directly")

// CopyFrom returns a copy on d of a buffer of another Device. Both devices may run programs meanwhile. The caller must check
// the copy.
//
// If a direct copy is not possible, the values pass through the host. Any error therefore comes from the source device.
func (d *Device) CopyFrom(other compute.Buffer) (compute.Buffer, error) {
	source := other.(*buffer)
	b := &buffer{device: d, shape: source.shape, role: working}
	if d.receive(b, source) {
		return b, nil
	}

	flat := source.newFlat()
	b.host = func() any { return flat }
	return b, source.ToFlatData(flat)
}

// receive fills a new buffer from another device, and reports whether that has succeeded.
func (d *Device) receive(b, source *buffer) bool {
	d.mu.Lock()
	defer d.mu.Unlock()

	sizes := []int64{b.size()}
	d.awaitRoom(nil, sizes)
	if !d.isCopying() && d.makeRoom(b.size(), b.size(), working) != nil {
		return false
	}
	if !d.fitsBesideCopies(sizes) {
		return false
	}

	b.peer = source
	d.uploadInBackground([]*buffer{b})
	for b.uploading {
		d.copied.Wait()
	}

	b.peer = nil
	b.isUnchecked = false
	return b.onDevice != nil || b.host != nil // It may have been evicted already.
}

// copyTo implements peerSource. It locks the buffer's own device, so d.mu must not be held.
func (b *buffer) copyTo(d *Device) (copied compute.Buffer, err error) {
	b.device.mu.Lock()
	defer b.device.mu.Unlock()

	if b.onDevice == nil {
		return nil, errNotOnPeer
	}

	err = b.device.readUnlocked(b, func() error {
		copied, err = d.copyFromPeer(b.onDevice)
		return err
	})
	return copied, err
}

// Spread holds weights that are too large for one device. Each tensor has an owner, which keeps it for good. The other devices copy
// it from there when they need it, and keep it as long as they have room. The host keeps a copy as well, for when the owner fails.
//
// Each copy is checked before a program reads it. After a wrong one, the devices copy from the host instead. An owner keeps its
// tensors even then: if one of them is damaged, the owner must go on failing its test batch.
type Spread struct {
	devices []*Device
	limit   int64 // the bytes that each device may own

	mu    sync.Mutex
	owned []int64 // the bytes that each device owns

	isDistrusted atomic.Bool
}

// Checksums computes a checksum of each buffer, with programs on their Device.
type Checksums func(all []compute.Buffer) ([]uint64, error)

// NewSpread returns an empty Spread over idle devices, each of which may own limit bytes. checksums has an element for each device.
func NewSpread(devices []*Device, checksums []Checksums, limit int64) *Spread {
	for i, d := range devices {
		d.checksums = checksums[i]
	}
	return &Spread{devices: devices, limit: limit, owned: make([]int64, len(devices))}
}

// Add gives a tensor to the device that owns the fewest bytes, and returns a buffer for each device. It takes ownership of flat. If
// that device has no room, all will read the tensor from the host.
func (s *Spread) Add(flat any, shape shapes.Shape) ([]compute.Buffer, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	all := make([]compute.Buffer, len(s.devices))
	for i, d := range s.devices {
		all[i] = d.Weights(shape, func() any { return flat })
	}

	owner := slices.Index(s.owned, slices.Min(s.owned))
	original := all[owner].(*buffer)
	if s.owned[owner]+original.size() > s.limit {
		return all, nil
	}

	source, err := original.share(s)
	if err != nil {
		return nil, err
	}
	if err := source.verify(s.devices[(owner+1)%len(s.devices)], flat, shape); err != nil {
		return nil, err
	}
	s.owned[owner] += original.size()

	for _, b := range asBuffers(all) {
		if b != original {
			b.role = remote
			b.peer = source
		}
	}
	return all, nil
}

// sharedTensor is a tensor of a Spread on its owner. It never moves, so other devices read it without locking the owner.
type sharedTensor struct {
	spread   *Spread
	checksum uint64

	mu       sync.RWMutex
	onDevice compute.Buffer // nil once the owner has freed it
}

// share uploads a buffer, and keeps it on its device until it is finalized.
func (b *buffer) share(s *Spread) (*sharedTensor, error) {
	t := &sharedTensor{spread: s}
	err := b.device.upload(b, func() {
		b.role = shared
		b.shared = t
		t.onDevice = b.onDevice
	})
	if err != nil {
		return nil, err
	}

	sums, err := b.device.checksums([]compute.Buffer{b})
	if err != nil {
		return nil, err
	}

	t.checksum = sums[0]
	return t, nil
}

// verify compares the checksum with that of a second upload, to another device. Otherwise a wrong upload would reach all devices
// with a matching checksum, and their test batches would agree.
func (t *sharedTensor) verify(other *Device, flat any, shape shapes.Shape) error {
	b := other.Weights(shape, func() any { return flat })
	sums, err := other.checksums([]compute.Buffer{b})
	if err := errors.Join(err, b.Finalize()); err != nil {
		return err
	}

	if sums[0] != t.checksum {
		return errcode.New(errcode.WrongResults, "two devices have received different values from the host")
	}
	return nil
}

// withdraw waits for the copies in progress, and prevents further ones.
func (t *sharedTensor) withdraw() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.onDevice = nil
}

// copyTo implements peerSource.
func (t *sharedTensor) copyTo(d *Device) (compute.Buffer, error) {
	t.mu.RLock()
	defer t.mu.RUnlock()

	if t.onDevice == nil || t.spread.isDistrusted.Load() {
		return nil, errNotOnPeer
	}
	return d.copyFromPeer(t.onDevice)
}

// fetchRemote brings those of a program's inputs to the device that other devices own, and checks the new copies. The inputs stay
// there until unpin is called. What it cannot fetch, or finds wrong, is left for the program to upload from the host.
func (d *Device) fetchRemote(inputs []*buffer) (unpin func(), err error) {
	if d.checksums == nil {
		return func() {}, nil
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	inputs = slices.DeleteFunc(slices.Clone(inputs), func(b *buffer) bool { return b.role != remote })
	if len(inputs) == 0 {
		return func() {}, nil
	}

	release := d.pin(inputs)
	unpin = func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		release()
	}

	d.awaitRoom(inputs, nil)
	d.loadWhatFits(missing(inputs), working)
	return unpin, d.checkCopies(inputs)
}

// checkCopies frees the unchecked copies among some pinned buffers if their checksums are wrong. d.mu is held, and released meanwhile.
func (d *Device) checkCopies(all []*buffer) error {
	var unchecked []compute.Buffer
	for _, b := range all {
		if b.isUnchecked {
			b.isUnchecked = false
			unchecked = append(unchecked, b)
		}
	}
	if len(unchecked) == 0 {
		return nil
	}

	// The next buffers are to be prefetched beside the caller's program, which takes longer than this one.
	next := d.next
	d.next = nil

	d.mu.Unlock()
	sums, err := d.checksums(unchecked)
	d.mu.Lock()
	d.next = next

	for i, b := range asBuffers(unchecked) {
		source := b.peer.(*sharedTensor)
		if err == nil && sums[i] == source.checksum {
			continue
		}

		if err == nil && !source.spread.isDistrusted.Swap(true) {
			d.options.Log.Error("a copy between two devices has changed values; the frozen weights now come from the host")
		}
		err = errors.Join(err, d.release(b))
	}
	return err
}
