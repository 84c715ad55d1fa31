package offload

import (
	"fmt"
	"slices"
	"unsafe"

	"github.com/gomlx/compute"

	"carillon/internal/timeline"
)

// Copies run concurrently with programs as long as the device has room for both. An operation that has to evict a
// buffer first waits for all copies, so that eviction and compaction never meet a buffer in transit.

// The names of a device's spans in a timeline.
const (
	ProgramSpan  = "program"
	UploadSpan   = "upload"
	DownloadSpan = "download"
	PeerSpan     = "copy from another device"
)

// Record adds the device's programs and copies to a timeline. Call it while the device is idle.
func (d *Device) Record(r *timeline.Recorder) {
	d.timeline = r
	d.process = fmt.Sprint("device ", d.options.Number)
}

func (d *Device) span(name string) (end func()) { return d.timeline.Begin(d.process, name) }

// Borrow downloads a buffer of a Device into reusable host memory. T must be the buffer's element type. The values
// are valid until release is called. The next Borrow then reuses the memory, which avoids allocations in each step.
func Borrow[T any](b compute.Buffer) (values []T, release func(), err error) {
	ours := b.(*buffer)

	memory := ours.device.staging.Swap(nil)
	words := int(ours.size())/8 + 1
	if memory == nil || len(*memory) < words {
		memory = new(make([]uint64, words))
	}

	values = unsafe.Slice((*T)(unsafe.Pointer(&(*memory)[0])), ours.shape.Size())
	release = func() { ours.device.staging.Store(memory) }
	err = b.ToFlatData(values)
	return values, release, err
}

// Read copies a buffer of a Device to the host, and calls use with its elements, which are valid only during the call.
func Read[T any](b compute.Buffer, use func([]T)) error {
	values, release, err := Borrow[T](b)
	defer release()
	if err != nil {
		return err
	}

	use(values)
	return nil
}

// Finalize implements compute.Backend.
func (d *Device) Finalize() {
	d.AwaitCopies()
	d.Backend.Finalize()
}

// AwaitCopies waits until no copy is running.
func (d *Device) AwaitCopies() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.awaitCopiesLocked()
}

// In the methods below, d.mu is held. All but isCopying and fitsBesideCopies may release it for a while.

func (d *Device) isCopying() bool { return len(d.uploads) > 0 || d.downloads > 0 }

// awaitCopiesLocked waits until no copy is running.
func (d *Device) awaitCopiesLocked() {
	for d.isCopying() {
		d.copied.Wait()
	}
}

// fitsBesideCopies reports whether the allocations and the queued uploads all fit without an eviction, in any order.
func (d *Device) fitsBesideCopies(allocations []int64) bool {
	var bytes int64
	for _, size := range allocations {
		bytes += size
	}

	return d.hasRoom(bytes, blockFor(append(sizesOf(d.uploads), allocations...)...))
}

func sizesOf(all []*buffer) (sizes []int64) {
	for _, b := range all {
		sizes = append(sizes, b.size())
	}
	return sizes
}

// missing returns the buffers that are only on the host, and are not being uploaded.
func missing(all []*buffer) []*buffer {
	return slices.DeleteFunc(slices.Clone(all), func(b *buffer) bool { return b.onDevice != nil || b.uploading || b.host == nil })
}

// awaitRoom waits until running copies cannot interfere with an operation that has these inputs and allocations.
// If everything fits without an eviction, it waits only for the uploads of the inputs. Otherwise it waits for all
// copies, because eviction must not run concurrently with them.
func (d *Device) awaitRoom(inputs []*buffer, allocations []int64) {
	for d.isCopying() {
		inputIsUploading := slices.ContainsFunc(inputs, func(b *buffer) bool { return b.uploading })
		if !inputIsUploading && d.fitsBesideCopies(append(sizesOf(missing(inputs)), allocations...)) {
			return
		}
		d.copied.Wait()
	}
}

// uploadInBackground queues buffers for upload. Background uploads never evict anything, so the caller must have
// checked with fitsBesideCopies that there is room for them.
func (d *Device) uploadInBackground(all []*buffer) {
	idle := len(d.uploads) == 0
	for _, b := range all {
		if !b.uploading { // The list may contain a buffer twice.
			b.uploading = true
			d.reserve(b.size())
			d.uploads = append(d.uploads, b)
		}
	}

	if idle && len(d.uploads) > 0 {
		go d.runUploads() // The goroutine ends when the queue is empty, which Device.Finalize waits for.
	}
}

// runUploads uploads the queued buffers. Unlike the other methods here, it locks d.mu itself. It ignores a failed
// upload, because the program that needs the buffer repeats the upload, and reports the error.
func (d *Device) runUploads() {
	d.mu.Lock()
	defer d.mu.Unlock()

	for len(d.uploads) > 0 {
		b := d.uploads[0]

		d.mu.Unlock()
		onDevice, from, err := d.copyToDevice(b, fromPeer)
		d.mu.Lock()

		b.uploading = false
		d.reserve(-b.size())
		d.uploads = d.uploads[1:]
		if err == nil {
			d.admitCopy(b, onDevice, from)
		}
		d.copied.Broadcast()
	}
}

// readUnlocked calls read, which copies a resident buffer to the host or to another device. It releases d.mu meanwhile, so that
// others can use the device.
func (d *Device) readUnlocked(b *buffer, read func() error) error {
	d.downloads++
	b.pins++

	d.mu.Unlock()
	err := read()
	d.mu.Lock()

	b.pins--
	d.downloads--
	d.copied.Broadcast()
	return err
}
