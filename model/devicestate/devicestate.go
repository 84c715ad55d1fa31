// Package devicestate keeps the trainable parameters and AdamW's moments on the devices of a node, and updates them there. The
// results are bit for bit those of packages allreduce and optim on the host.
//
// The state is sharded as in ZeRO stage 1 (Rajbhandari et al., 2020, https://arxiv.org/abs/1910.02054, section 5.1). Each device
// owns an equal slice of each gradient bucket, in whole quantization blocks. In a step,
//
//  1. each device sends the slices of its lanes' sum to their owners, which add them up (reduce.go),
//  2. each owner runs AdamW on its slice (update.go), and
//  3. each owner sends its new weights to all devices, in the type in which the passes read them (gather.go).
//
// The devices exchange plain copies, and need no collective library. Checksums verify every copy, and every slice before its update.
package devicestate

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/dtypes/gotype"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"
	"github.com/gomlx/gomlx/support/exceptions"

	"carillon/allreduce"
	"carillon/backend"
	"carillon/backend/offload"
	"carillon/checkpoint"
	"carillon/engine"
	"carillon/model/devicechecksum"
	"carillon/train/optim"
)

// Device is one of the devices that share a state.
type Device struct {
	Memory   *offload.Device
	Programs *backend.Programs // the program cache of Memory

	// SetWeights gives the passes the new weights of a bucket, and takes ownership of the buffers.
	SetWeights func(bucket int, weights []compute.Buffer) error
}

// Layout describes a job's parameters and gradients.
type Layout struct {
	Buckets engine.Buckets
	// Weights has, for each bucket, the shapes of the buffers in which the passes read its parameters, in their order. Each is
	// float32 or bfloat16.
	Weights [][]shapes.Shape

	Quantizer allreduce.Quantizer
	Lanes     int // the lanes of the job, on all nodes
}

// Group runs work on all devices at once. engine.Group documents the methods.
type Group interface {
	Each(work func(i int) error) error
	Check() error
}

// State is a training state on devices. It implements train.DeviceState, which documents its methods.
type State struct {
	layout  Layout
	group   Group
	devices []Device
	slices  [][]slice // [bucket][device]
	staging [][]int16 // for each device, host memory from which sums are uploaded

	lost error // why an update has not finished, or nil
}

// slice is what one device owns of one bucket. Its buffers are padded with zeros to the same size on all devices.
type slice struct {
	from, to  int                  // its range in the flat vector, without the padding
	checksums checkpoint.Checksums // those of vectors

	vectors   [3]compute.Buffer // the weights and the two moments, float32 [blocks, allreduce.Block]
	sum, exps compute.Buffer    // the gradient: integers [blocks, allreduce.Block], and their scales, uint8 [blocks, 1]

	// These are positions for package devicechecksum: of the slice in the flat vector, and in its bucket.
	inVector, inBucket compute.Buffer
	// rangeStarts, uint32 [ranges], has the index in the slice from which each of the bucket's optim.AdamW.Ranges applies.
	rangeStarts compute.Buffer
}

// Load uploads the parameters w and the moments m and v, which adam is to update. devices has an element for each of the group's.
func Load(l Layout, g Group, devices []Device, adam *optim.AdamW, w, m, v []float32) (*State, error) {
	s := &State{layout: l, group: g, devices: devices, staging: make([][]int16, len(devices))}
	for range l.Buckets.Count() {
		s.slices = append(s.slices, make([]slice, len(devices)))
	}

	err := s.each(func(i int, d Device) error {
		for bucket := range s.slices {
			if err := s.load(bucket, i, adam, [3][]float32{w, m, v}); err != nil {
				return fmt.Errorf("upload the optimizer state: %w", err)
			}
			d.Memory.Park(s.slices[bucket][i].vectors[:])
		}
		return nil
	})
	if err != nil {
		if engine.IsTransient(err) {
			s.Close()
		}
		return nil, err
	}
	return s, nil
}

func (s *State) load(bucket, owner int, adam *optim.AdamW, vectors [3][]float32) error {
	d := s.devices[owner]
	p := &s.slices[bucket][owner]

	first, end := s.layout.Buckets[bucket], s.layout.Buckets[bucket+1]
	size := s.blocks(bucket) * allreduce.Block
	p.from = min(end, first+owner*size)
	p.to = min(end, p.from+size)
	p.checksums = p.checksumsOf(vectors)

	var starts []uint32
	for _, r := range adam.Ranges(first, end) {
		starts = append(starts, uint32(max(0, r.From-p.from)))
	}

	var errs [6]error
	for k, x := range vectors {
		p.vectors[k], errs[k] = upload(d, x[p.from:p.to], s.blocks(bucket), allreduce.Block)
	}
	p.inVector, errs[3] = upload(d, devicechecksum.Position(p.from), 2)
	p.inBucket, errs[4] = upload(d, devicechecksum.Position(owner*size), 2)
	p.rangeStarts, errs[5] = upload(d, starts, len(starts))
	return errors.Join(errs[:]...)
}

// checksumsOf returns the checksums of the slice's range of three flat vectors.
func (p *slice) checksumsOf(x [3][]float32) checkpoint.Checksums {
	return checkpoint.ChecksumsOf(x[0][p.from:p.to], x[1][p.from:p.to], x[2][p.from:p.to], p.from)
}

// Download implements train.DeviceState.
func (s *State) Download(w, m, v []float32) error {
	vectors := [3][]float32{w, m, v}

	return s.each(func(i int, _ Device) error {
		for bucket := range s.slices {
			p := &s.slices[bucket][i]
			for k, x := range vectors {
				if err := downloadInto(x[p.from:p.to], p.vectors[k]); err != nil {
					return fmt.Errorf("download the optimizer state: %w", err)
				}
			}

			if p.checksumsOf(vectors) != p.checksums {
				return errChanged
			}
		}
		return nil
	})
}

var errChanged = fmt.Errorf("%w: the optimizer state has changed in the memory of a device", engine.ErrWrongResults)

// Checksums implements train.DeviceState.
func (s *State) Checksums() (total checkpoint.Checksums) {
	for _, ofBucket := range s.slices {
		for i := range ofBucket {
			total.Add(ofBucket[i].checksums)
		}
	}
	return total
}

// Check implements train.DeviceState.
func (s *State) Check() error { return cmp.Or(s.lost, s.group.Check()) }

// Close implements train.DeviceState.
func (s *State) Close() {
	for _, p := range slices.Concat(s.slices...) {
		free(p.vectors[0], p.vectors[1], p.vectors[2], p.sum, p.exps, p.inVector, p.inBucket, p.rangeStarts)
	}
}

// blocks returns the number of quantization blocks in each slice of a bucket.
func (s *State) blocks(bucket int) int {
	return (allreduce.Blocks(s.layout.Buckets.Size(bucket)) + len(s.devices) - 1) / len(s.devices)
}

// partOf returns an owner's part of a vector that has width elements for each block of a bucket.
func partOf[T any](s *State, bucket, owner int, x []T, width int) []T {
	size := s.blocks(bucket) * width
	return x[min(len(x), owner*size):min(len(x), (owner+1)*size)]
}

// each runs work on all devices at once. It turns GoMLX's panics into errors.
func (s *State) each(work func(i int, d Device) error) error {
	return s.group.Each(func(i int) (err error) {
		thrown := exceptions.TryCatch[error](func() { err = work(i, s.devices[i]) })
		return cmp.Or(thrown, err)
	})
}

// receivers returns the other devices in the order in which a device sends to them. All senders begin with different ones.
func (s *State) receivers(sender int) (all []int) {
	for k := 1; k < len(s.devices); k++ {
		all = append(all, (sender+k)%len(s.devices))
	}
	return all
}

// temporaries are the buffers of an exchange between the devices. The zero value is ready, and safe for concurrent use.
type temporaries struct {
	mu  sync.Mutex
	all []compute.Buffer
}

func (t *temporaries) add(buffers ...compute.Buffer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.all = append(t.all, buffers...)
}

// free frees the buffers after an exchange that has ended with err. If a device hangs, it leaves them alone.
func (t *temporaries) free(err error) {
	if err == nil || engine.IsTransient(err) {
		free(t.all...)
	}
}

// free frees buffers, some of which may be nil or freed. It ignores errors, because a broken device fails again in its next call.
func free(all ...compute.Buffer) { _ = backend.Free(all...) }

// upload copies x to a device, padded with zeros to the given dimensions.
func upload[T gotype.Supported](d Device, x []T, dimensions ...int) (compute.Buffer, error) {
	shape := shapes.Make(dtypes.FromGenericsType[T](), dimensions...)
	if len(x) < shape.Size() {
		x = slices.Concat(x, make([]T, shape.Size()-len(x)))
	}
	return d.Memory.BufferFromFlatData(0, x, shape)
}

// downloadInto fills dst with the first elements of a buffer.
func downloadInto[T any](dst []T, b compute.Buffer) error {
	if shapeOf(b).Size() == len(dst) {
		return b.ToFlatData(dst)
	}
	return offload.Read(b, func(values []T) { copy(dst, values) })
}

func shapeOf(b compute.Buffer) shapes.Shape { return backend.ShapesOf([]compute.Buffer{b})[0] }

// runChecked runs a program whose last output is a uint64 vector of checksums. It returns them apart from the other outputs.
func runChecked(d Device, name string, inputs []compute.Buffer, build func(in []*Node) []*Node) ([]compute.Buffer, []uint64, error) {
	outputs, err := d.Programs.Run(name, inputs, func(_ *Graph, in []*Node) []*Node { return build(in) })
	if err != nil {
		return nil, nil, err
	}

	last := len(outputs) - 1
	defer free(outputs[last])

	checksums, err := backend.Download[uint64](outputs[last])
	if err != nil {
		free(outputs...)
		return nil, nil, err
	}
	return outputs[:last], checksums, nil
}
