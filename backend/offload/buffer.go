package offload

import (
	"errors"
	"reflect"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/shapes"
)

// role is a buffer's eviction priority. Buffers with a lower role are evicted first.
type role uint8

const (
	none    role = iota // no buffer has this role, so a method that may evict "up to none" evicts nothing
	remote              // weights that another device owns, and from which they are quickly copied again
	parked              // results that are not needed soon, such as activations saved for the backward pass
	weights             // a model's weights
	working             // all other inputs and results
	shared              // weights that other devices copy; they are never evicted
)

// buffer is a tensor on the device, on the host, or on both. Its values do not change, unless it is donated to a
// program, which lets the program overwrite it with an output. Device.mu guards its fields.
type buffer struct {
	device    *Device
	shape     shapes.Shape
	role      role
	onDevice  compute.Buffer // the device's copy, or nil
	host      func() any     // returns the values as a slice; nil if the host lacks them
	pins      int            // number of operations that need the buffer to stay on the device
	uploading bool           // whether a background upload of the buffer is queued or running
	lastUse   uint64         // logical time of the last use (Device.clock), for the eviction order
	address   int64          // address of onDevice, if the device has an Allocator

	peer        peerSource    // another device that has the values, or nil
	isUnchecked bool          // whether onDevice has come from peer, and no checksum has been compared yet
	shared      *sharedTensor // what other devices know of this buffer, or nil
}

func asBuffers(all []compute.Buffer) []*buffer {
	ours := make([]*buffer, len(all))
	for i, b := range all {
		ours[i] = b.(*buffer)
	}
	return ours
}

var errFinalized = errors.New("the buffer was finalized")

func (b *buffer) size() int64 { return int64(b.shape.ByteSize()) }

func (b *buffer) Backend() compute.Backend              { return b.device }
func (b *buffer) Shape() (shapes.Shape, error)          { return b.shape, nil }
func (b *buffer) DeviceNum() (compute.DeviceNum, error) { return 0, nil }
func (b *buffer) Data() (any, error)                    { return nil, errors.ErrUnsupported }

func (b *buffer) CopyToDevice(compute.DeviceNum) (compute.Buffer, error) {
	return nil, errors.ErrUnsupported
}

func (b *buffer) Finalize() error {
	b.device.mu.Lock()
	defer b.device.mu.Unlock()

	for b.uploading {
		b.device.copied.Wait()
	}

	if b.shared != nil {
		b.shared.withdraw()
	}

	b.host = nil
	b.peer = nil
	return b.device.release(b)
}

// ToFlatData copies the values into flat, from the device if they are there, and otherwise from the host.
func (b *buffer) ToFlatData(flat any) error {
	b.device.mu.Lock()
	defer b.device.mu.Unlock()

	switch {
	case b.onDevice != nil:
		b.device.countDownload(b)
		return b.device.explain(b.device.readUnlocked(b, func() error { return b.device.copyToHost(b, flat) }))
	case b.host == nil:
		return errFinalized
	}

	reflect.Copy(reflect.ValueOf(flat), reflect.ValueOf(b.host()))
	return nil
}

// newFlat returns a slice with room for the buffer's values.
func (b *buffer) newFlat() any {
	return reflect.MakeSlice(reflect.SliceOf(b.shape.DType.GoType()), b.shape.Size(), b.shape.Size()).Interface()
}

// origin says where a buffer's values may be copied from, or have been.
type origin bool

const (
	fromHost origin = false
	fromPeer origin = true // If the other device fails to deliver, the host does.
)

// copyToDevice returns the device's new copy of b, and where it has come from.
func (d *Device) copyToDevice(b *buffer, preferred origin) (compute.Buffer, origin, error) {
	if preferred == fromPeer && b.peer != nil {
		onDevice, err := b.peer.copyTo(d)
		if err == nil || b.host == nil {
			return onDevice, fromPeer, err
		}
	}

	defer d.span(UploadSpan)()
	onDevice, err := d.Backend.BufferFromFlatData(d.options.Number, b.host(), b.shape)
	return onDevice, fromHost, err
}

func (d *Device) copyToHost(b *buffer, flat any) error {
	defer d.span(DownloadSpan)()
	return b.onDevice.ToFlatData(flat)
}

// In the methods below, d.mu is held.

// fits reports whether the given number of additional bytes stays within the budget.
func (d *Device) fits(bytes int64) bool { return d.budget.bytes == 0 || d.used+bytes <= d.budget.bytes }

// hasRoom checks both conditions for an allocation: the budget must allow the given number of additional bytes, and
// the allocator must have a contiguous free range whose size is at least block.
func (d *Device) hasRoom(bytes, block int64) bool { return d.fits(bytes) && d.hasBlock(block) }

func (d *Device) reserve(bytes int64) {
	d.used += bytes
	d.stats.Peak = max(d.stats.Peak, d.used)
}

// load copies a buffer from the host to the device, unless it is there. It may evict buffers whose role is at most upTo.
func (d *Device) load(b *buffer, upTo role) error { return d.loadFrom(fromHost, b, upTo) }

// loadWhatFits loads buffers from the nearest place, and evicts others whose role is at most upTo. It stops silently at the first
// that does not fit or fails, because the program that needs the buffer repeats the upload, and reports the error.
func (d *Device) loadWhatFits(all []*buffer, upTo role) {
	for _, b := range all {
		size := b.size()
		if d.makeRoom(size, size, upTo) != nil || !d.hasRoom(size, size) || d.loadFrom(fromPeer, b, none) != nil {
			return
		}
	}
}

func (d *Device) loadFrom(preferred origin, b *buffer, upTo role) error {
	if b.onDevice != nil {
		return nil
	}
	if b.host == nil {
		return errFinalized
	}

	if err := d.makeRoom(b.size(), b.size(), upTo); err != nil {
		return err
	}
	if err := d.checkFree(b.size(), b.size()); err != nil {
		return err
	}

	onDevice, from, err := d.copyToDevice(b, preferred)
	if err != nil {
		return err
	}

	d.admitCopy(b, onDevice, from)
	return nil
}

// admitCopy is admit for values that were copied to the device.
func (d *Device) admitCopy(b *buffer, onDevice compute.Buffer, from origin) {
	if from == fromPeer {
		d.stats.Peer += b.size()
		b.isUnchecked = true
	} else {
		d.stats.Up += b.size()
	}
	d.admit(b, onDevice)
}

// admit records onDevice as the device's copy of b, and counts its memory as used.
func (d *Device) admit(b *buffer, onDevice compute.Buffer) {
	d.clock++
	b.onDevice = onDevice
	b.lastUse = d.clock
	d.resident[b] = true
	d.reserve(b.size())

	if d.options.Allocator != nil {
		b.address = d.options.Allocator.Address(onDevice)
		d.firstAddress = min(d.firstAddress, b.address)
	}
}

// makeRoom evicts buffers whose role is at most upTo, until hasRoom(bytes, block) is true. Running out of such
// buffers is not an error, so the caller has to check whether enough memory was freed.
func (d *Device) makeRoom(bytes, block int64, upTo role) error {
	if len(d.resident) > 0 && !d.hasBlock(block) {
		if err := d.evictWindow(block, upTo); err != nil {
			return err
		}
	}

	for !d.hasRoom(bytes, block) {
		b := d.victim(upTo)
		if b == nil {
			break
		}
		if err := d.evict(b); err != nil {
			return err
		}
	}
	return nil
}

// victim returns the next buffer to evict among those whose role is at most upTo, or nil.
func (d *Device) victim(upTo role) (first *buffer) {
	for b := range d.resident {
		isEvictable := b.pins == 0 && b.role <= upTo
		if isEvictable && (first == nil || evictsBefore(b, first)) {
			first = b
		}
	}
	return first
}

// evictsBefore reports whether a should be evicted before b. The lower role goes first, and within a role the least
// recently used buffer. Weights are the exception: those with a copy on the host go first, and among equals the
// most recently used. The package comment gives the reasons.
func evictsBefore(a, b *buffer) bool {
	switch {
	case a.role != b.role:
		return a.role < b.role
	case a.role != weights && a.role != remote:
		return a.lastUse < b.lastUse
	case (a.host == nil) != (b.host == nil):
		return a.host != nil
	}
	return a.lastUse > b.lastUse
}

// evict moves a buffer from the device to the host. The host's copy is kept even after the next upload, so evicting
// the buffer again needs no download.
func (d *Device) evict(b *buffer) error {
	if b.host == nil {
		flat := b.newFlat()
		d.countDownload(b)
		if err := d.copyToHost(b, flat); err != nil {
			return err
		}
		b.host = func() any { return flat }
	}
	return d.release(b)
}

func (d *Device) countDownload(b *buffer) {
	d.stats.Down += b.size()
	d.stats.Downloads++
}

// release frees the device's copy, if there is one.
func (d *Device) release(b *buffer) error {
	onDevice := b.onDevice
	if onDevice == nil {
		return nil
	}

	b.onDevice = nil
	b.isUnchecked = false
	d.used -= b.size()
	delete(d.resident, b)
	return onDevice.Finalize()
}
