package devicestate

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/allreduce"
	"carillon/backend"
	"carillon/backend/offload"
	"carillon/engine"
	"carillon/internal/parallel"
	"carillon/job/rng"
	"carillon/model/devicechecksum"
	"carillon/model/devicequant"
)

// reduction is the reduce-scatter of one bucket.
type reduction struct {
	*State
	temporaries
	bucket int

	outgoing [][]compute.Buffer // [sender][receiver], on the senders; nil if the sender has no sum
	pieces   [][]compute.Buffer // [receiver][sender], on the receivers

	// The checksum is linear, so those of the senders' sums add up to those of the receivers' sums.
	sent, received atomic.Uint64
}

// ReduceScatter implements train.DeviceState. The sums must be those of package devicequant.
func (s *State) ReduceScatter(bucket int, sums engine.PartialSums, exps []byte) (finish func() error, err error) {
	r := &reduction{State: s, bucket: bucket, outgoing: make([][]compute.Buffer, len(s.devices))}
	for range s.devices {
		r.pieces = append(r.pieces, make([]compute.Buffer, len(s.devices)))
	}

	values := make([]compute.Buffer, len(s.devices))
	for i, sum := range sums.OnDevice {
		if sum != nil {
			values[i] = sum.(*devicequant.Sum).Values()
		}
	}
	r.add(values...)

	// Splitting is a program, and would have to wait for a whole backward pass if it were left to finish.
	if err := s.each(func(i int, _ Device) error { return r.split(i, values[i]) }); err != nil {
		r.free(err)
		return nil, fmt.Errorf("split the gradient: %w", err)
	}
	return func() error { return r.finish(sums.OnHost, exps) }, nil
}

// split splits a device's sum, which may be nil, into a slice for each owner.
func (r *reduction) split(sender int, sum compute.Buffer) error {
	if sum == nil {
		return nil
	}

	owners := len(r.devices)
	pieces, checksum, err := runChecked(r.devices[sender], fmt.Sprint("split in ", owners), []compute.Buffer{sum}, splitGraph(owners))
	if err != nil {
		return err
	}

	free(sum)
	r.add(pieces...)
	r.outgoing[sender] = pieces
	r.sent.Add(checksum[0])
	return nil
}

func (r *reduction) finish(onHost []int32, exps []byte) (err error) {
	defer func() { r.free(err) }()

	if err := r.each(func(i int, _ Device) error { return r.scatter(i) }); err != nil {
		return fmt.Errorf("send the gradient to the other devices: %w", err)
	}
	if err := r.each(func(i int, _ Device) error { return r.reduce(i, onHost, exps) }); err != nil {
		return fmt.Errorf("add the gradients of the devices: %w", err)
	}

	if r.sent.Load() != r.received.Load() {
		return engine.ErrBadCopy
	}
	return nil
}

// scatter copies each slice of a device's sum to its owner.
func (r *reduction) scatter(sender int) (err error) {
	pieces := r.outgoing[sender]
	if pieces == nil {
		return nil
	}

	r.pieces[sender][sender] = pieces[sender]
	for _, to := range r.receivers(sender) {
		r.pieces[to][sender], err = r.devices[to].Memory.CopyFrom(pieces[to])
		r.add(r.pieces[to][sender])
		if err != nil {
			return err
		}
		free(pieces[to])
	}
	return nil
}

// splitGraph splits a sum [blocks, allreduce.Block] into equal slices, and also returns its checksum.
func splitGraph(owners int) func(in []*Node) []*Node {
	return func(in []*Node) []*Node {
		sum := in[0]
		blocks := (sum.Shape().Dim(0) + owners - 1) / owners
		return append(Split(padded(sum, owners*blocks), 0, owners), devicechecksum.Of(nil, sum))
	}
}

// reduce adds up what an owner has received, and its slice of onHost, which may be nil.
func (r *reduction) reduce(owner int, onHost []int32, exps []byte) error {
	d := r.devices[owner]
	p := &r.slices[r.bucket][owner]
	blocks := r.blocks(r.bucket)

	pieces := slices.DeleteFunc(r.pieces[owner], func(b compute.Buffer) bool { return b == nil })
	inputs := append([]compute.Buffer{p.inBucket}, pieces...)
	if onHost != nil {
		b, err := upload(d, partOf(r.State, r.bucket, owner, onHost, allreduce.Block), blocks, allreduce.Block)
		if err != nil {
			return err
		}
		r.add(b)
		inputs = append(inputs, b)
	}

	name := fmt.Sprint("add ", len(pieces), " pieces of ", blocks, " blocks in ", r.sumType())
	outputs, checksum, err := runChecked(d, name, inputs, addGraph(len(pieces), blocks, r.sumType()))
	if err != nil {
		return err
	}

	r.received.Add(checksum[0])
	return r.setGradient(r.bucket, owner, outputs[0], exps)
}

// addGraph takes a position and the sums of several devices and of the host, of which the devices' come first. It returns their
// sum, and the checksum of the devices' part.
func addGraph(devices, blocks int, dtype dtypes.DType) func(in []*Node) []*Node {
	return func(in []*Node) []*Node {
		add := func(total *Node, all []*Node) *Node {
			for _, x := range all {
				total = Add(total, toInt(x))
			}
			return total
		}

		ofDevices := add(zeros(in[0], dtypes.Int32, blocks), in[1:1+devices])
		total := add(ofDevices, in[1+devices:])
		return []*Node{ConvertDType(total, dtype), devicechecksum.Of(in[0], ofDevices)}
	}
}

// sumType returns a type that holds the sum of any lanes of the job, and the result of an all-reduce.
func (s *State) sumType() dtypes.DType {
	return devicequant.SumType(s.layout.Quantizer, s.layout.Lanes)
}

// setGradient gives an owner its slice of a bucket's sum. exps has the scales of the whole bucket.
func (s *State) setGradient(bucket, owner int, sum compute.Buffer, exps []byte) (err error) {
	d := s.devices[owner]
	p := &s.slices[bucket][owner]
	free(p.sum, p.exps)

	p.sum = sum
	p.exps, err = upload(d, partOf(s, bucket, owner, exps, 1), s.blocks(bucket), 1)
	return err
}

// DownloadSum implements train.DeviceState.
func (s *State) DownloadSum(bucket int, sum []int32) error {
	return s.each(func(i int, _ Device) error {
		dst := partOf(s, bucket, i, sum, allreduce.Block)
		b := s.slices[bucket][i].sum
		if s.sumType() == dtypes.Int32 {
			return downloadInto(dst, b)
		}
		return offload.Read(b, func(values []int16) { allreduce.SumDevices(dst, allreduce.DeviceSum{Int16: values}) })
	})
}

// UploadSum implements train.DeviceState.
func (s *State) UploadSum(bucket int, sum []int32, exps []byte) error {
	return s.each(func(i int, d Device) (err error) {
		values := partOf(s, bucket, i, sum, allreduce.Block)
		blocks := s.blocks(bucket)

		var b compute.Buffer
		if s.sumType() == dtypes.Int32 {
			b, err = upload(d, values, blocks, allreduce.Block)
		} else {
			b, err = upload(d, s.narrowed(i, values, blocks*allreduce.Block), blocks, allreduce.Block)
		}
		if err != nil {
			return err
		}
		return s.setGradient(bucket, i, b, exps)
	})
}

// narrowed converts values to int16, and pads them to the given size. The result is valid until the next call for that device.
func (s *State) narrowed(device int, values []int32, size int) []int16 {
	s.staging[device] = slices.Grow(s.staging[device][:0], size)[:size]
	narrow := s.staging[device]

	parallel.Chunks(len(values), 1<<17, func(from, to int) {
		for i := from; i < to; i++ {
			narrow[i] = int16(values[i])
		}
	})
	clear(narrow[len(values):])
	return narrow
}

// FinishSum implements train.DeviceState.
func (s *State) FinishSum(bucket int, noise rng.Key, tokens int64) (total float64, _ error) {
	q := s.layout.Quantizer
	squares := make([][]float64, len(s.devices))

	err := s.each(func(i int, d Device) error {
		p := &s.slices[bucket][i]
		key, keyErr := upload(d, noise[:], 2)
		divisor, err := upload(d, []float64{1, float64(tokens)}, 2)
		defer free(key, divisor)
		if err := errors.Join(keyErr, err); err != nil {
			return err
		}

		inputs := []compute.Buffer{p.sum, p.exps, key, p.inBucket, divisor}
		outputs, err := d.Programs.Run(fmt.Sprint("finish ", q), inputs, func(_ *Graph, in []*Node) []*Node { return finishGraph(q, in) })
		if err != nil {
			return err
		}
		defer free(outputs[0])

		if len(outputs) > 1 {
			free(p.sum, p.exps)
			p.sum, p.exps = outputs[1], outputs[2]
		}

		squares[i], err = backend.Download[float64](outputs[0])
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("compute the gradient's norm: %w", err)
	}

	// The order of these additions is that of optim.Mean.
	for _, ofDevice := range squares {
		for _, x := range ofDevice {
			total += x
		}
	}
	return total, nil
}

// finishGraph returns the sum of the squares of each block's mean, and then the requantized sum with its scales, if the codec
// requantizes.
func finishGraph(q allreduce.Quantizer, in []*Node) []*Node {
	sum, exps, key, position := in[0], in[1], in[2], in[3]
	exact := exactMath{one: element(in[4], 0)}
	tokens := element(in[4], 1)

	var requantized []*Node
	if q.IsStochastic() {
		sum, exps = requantize(q, sum, exps, key, position)
		requantized = []*Node{sum, exps}
	}

	mean := exact.div(dequantize(q, sum, exps), tokens)
	return append([]*Node{orderedSquares(mean)}, requantized...)
}
