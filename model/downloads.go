package model

import (
	"errors"
	"math"
	"unsafe"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/internal/model/offload"
	"carillon/model/backend"
)

// downloads brings buffers of float32 or int32 to the host, in their order. Each copy from a device makes the host wait, so
// small buffers are queued, and concatenated on the device.
type downloads struct {
	model *Model
	queue []download
	bytes int64 // in the queue
}

// download is some buffers, and the function that gets their elements. It may not keep them.
type download struct {
	buffers []compute.Buffer
	use     func(words [][]uint32)
}

// joinLimit is the most bytes that are concatenated: beyond it, the wait is short compared with the copy.
const joinLimit = 32 << 20

// add takes buffers. It calls use and frees them, now or at the latest in flush.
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
	d.queue, d.bytes = append(d.queue, next), d.bytes+bytes
	if d.bytes > d.limit() {
		err = errors.Join(err, d.flush())
	}
	return err
}

// limit is joinLimit, or less on a device that has little memory to spare.
func (d *downloads) limit() int64 {
	if memory := d.model.device.Limit(); memory > 0 {
		return min(joinLimit, memory/32)
	}
	return joinLimit
}

// finish flushes the queue or, after an error, only frees it.
func (d *downloads) finish(err error) error {
	if err == nil {
		return d.flush()
	}
	_, all := d.takeQueue()
	return errors.Join(err, backend.Free(all...))
}

// takeQueue empties the queue, and returns it and its buffers.
func (d *downloads) takeQueue() (queue []download, all []compute.Buffer) {
	queue, d.queue, d.bytes = d.queue, nil, 0
	for _, x := range queue {
		all = append(all, x.buffers...)
	}
	return queue, all
}

// flush downloads and frees all that is queued.
func (d *downloads) flush() (err error) {
	queue, all := d.takeQueue()
	defer func() { err = errors.Join(err, backend.Free(all...)) }()
	switch len(all) {
	case 0:
		return nil
	case 1:
		return offload.Read(all[0], func(values []float32) { queue[0].use([][]uint32{as[uint32](values)}) })
	}
	joined, err := d.model.programs.Run("concatenation", all, concatenateBits)
	if err != nil {
		return oneLine{error: err}
	}
	all = append(all, joined...)
	return offload.Read(joined[0], func(words []uint32) {
		for _, x := range queue {
			var parts [][]uint32
			for _, shape := range backend.ShapesOf(x.buffers) {
				parts, words = append(parts, words[:shape.Size()]), words[shape.Size():]
			}
			x.use(parts)
		}
	})
}

// concatenateBits joins tensors as integers, which no device flushes to zero.
func concatenateBits(_ *Graph, in []*Node) []*Node {
	flat := make([]*Node, len(in))
	for i, x := range in {
		flat[i] = Reshape(Bitcast(x, dtypes.Uint32), x.Shape().Size())
	}
	return []*Node{Concatenate(flat, 0)}
}

// onHost uses buffers that are in the host's memory.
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

// addScalar takes a float32 scalar, and adds it to a sum.
func (d *downloads) addScalar(sum *float32, b compute.Buffer) error {
	return d.add([]compute.Buffer{b}, func(words [][]uint32) { *sum += math.Float32frombits(words[0][0]) })
}

type word interface{ float32 | int32 | uint32 }

// as returns the same memory as another type.
func as[To, From word](x []From) []To {
	return unsafe.Slice((*To)(unsafe.Pointer(unsafe.SliceData(x))), len(x))
}
