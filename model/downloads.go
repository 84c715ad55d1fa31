package model

import (
	"errors"
	"math"
	"unsafe"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/backend"
	"carillon/backend/offload"
)

// downloads copies float32 or int32 buffers to the host, in order. The host has to wait for each copy from a
// device, so small buffers are queued, concatenated on the device, and copied together.
type downloads struct {
	model *Model
	queue []download
	bytes int64 // total size of the queued buffers
}

// download holds some buffers, and the callback that receives their elements. The callback must not retain them.
type download struct {
	buffers []compute.Buffer
	use     func(words [][]uint32)
}

// joinLimit is the maximum number of bytes that are concatenated. Beyond it, the latency of a copy is small
// compared with its transfer time.
const joinLimit = 32 << 20

// add queues buffers for download, and takes ownership of them. The callback receives their elements during this call,
// or during a later call of add or flush. The buffers are then freed.
func (d *downloads) add(buffers []compute.Buffer, use func(words [][]uint32)) (err error) {
	next := download{buffers: buffers, use: use}
	if d.model.device == nil {
		return errors.Join(next.onHost(), backend.Free(buffers...))
	}

	var bytes int64
	for _, shape := range backend.ShapesOf(buffers) {
		bytes += int64(shape.ByteSize())
	}

	if d.bytes+bytes > d.limit() {
		err = d.flush()
	}

	d.queue = append(d.queue, next)
	d.bytes += bytes
	if d.bytes > d.limit() {
		err = errors.Join(err, d.flush())
	}
	return err
}

// limit returns the capacity of the queue in bytes: joinLimit, or less on a device with little memory.
func (d *downloads) limit() int64 {
	if memory := d.model.device.Limit(); memory > 0 {
		return min(joinLimit, memory/32)
	}
	return joinLimit
}

// cancel frees the queued buffers without downloading them.
func (d *downloads) cancel() error {
	_, all := d.takeQueue()
	return backend.Free(all...)
}

// takeQueue empties the queue, and returns it and its buffers.
func (d *downloads) takeQueue() (queue []download, all []compute.Buffer) {
	queue = d.queue
	d.queue = nil
	d.bytes = 0

	for _, x := range queue {
		all = append(all, x.buffers...)
	}
	return queue, all
}

// flush downloads and frees all queued buffers.
func (d *downloads) flush() (err error) {
	queue, all := d.takeQueue()
	defer func() { err = errors.Join(err, backend.Free(all...)) }()

	switch len(all) {
	case 0:
		return nil
	case 1:
		return offload.Read(all[0], func(values []float32) {
			queue[0].use([][]uint32{as[uint32](values)})
		})
	}

	joined, err := d.model.programs.Run("concatenation", all, concatenateBits)
	if err != nil {
		return oneLine{error: err}
	}
	all = append(all, joined...) // The deferred call frees the concatenation, too.

	return offload.Read(joined[0], func(words []uint32) {
		for _, x := range queue {
			var parts [][]uint32
			for _, shape := range backend.ShapesOf(x.buffers) {
				parts = append(parts, words[:shape.Size()])
				words = words[shape.Size():]
			}
			x.use(parts)
		}
	})
}

// concatenateBits flattens and concatenates tensors as uint32 bit patterns. If they were handled as floats, a device
// might flush denormal values to zero.
func concatenateBits(_ *Graph, in []*Node) []*Node {
	flat := make([]*Node, len(in))
	for i, x := range in {
		flat[i] = Reshape(Bitcast(x, dtypes.Uint32), x.Shape().Size())
	}
	return []*Node{Concatenate(flat, 0)}
}

// onHost calls the callback without a copy, for buffers that are already in host memory.
func (x download) onHost() error {
	words := make([][]uint32, len(x.buffers))
	for i, b := range x.buffers {
		memory, err := b.Data()
		if err != nil {
			return err
		}

		if ids, ok := memory.([]int32); ok {
			words[i] = as[uint32](ids)
		} else {
			words[i] = as[uint32](memory.([]float32))
		}
	}

	x.use(words)
	return nil
}

// addScalar queues the download of a float32 scalar, which is then added to *sum.
func (d *downloads) addScalar(sum *float32, b compute.Buffer) error {
	return d.add([]compute.Buffer{b}, func(words [][]uint32) { *sum += math.Float32frombits(words[0][0]) })
}

type word interface{ float32 | int32 | uint32 }

// as reinterprets a slice as another 32-bit type, without copying it.
func as[To, From word](x []From) []To {
	return unsafe.Slice((*To)(unsafe.Pointer(unsafe.SliceData(x))), len(x))
}
