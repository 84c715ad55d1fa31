package devicequant

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"
	"github.com/gomlx/gomlx/support/exceptions"

	"carillon/allreduce"
	"carillon/backend"
	"carillon/backend/offload"
	"carillon/job/rng"
)

// Sum is the sum of quantized lanes, on their device.
type Sum struct {
	quantizer allreduce.Quantizer
	dtype     dtypes.DType
	exps      compute.Buffer // the shared exponent of each block, uint8 [blocks, 1]; nil before the first lane
	values    compute.Buffer // the sum so far, [blocks, allreduce.Block]; nil before the first lane
}

// SumBytes returns the size in bytes of each integer in a Sum over the given number of lanes.
func SumBytes(q allreduce.Quantizer, lanes int) int { return SumType(q, lanes).Size() }

// SumType returns the narrowest type that holds the sum of the given number of lanes.
func SumType(q allreduce.Quantizer, lanes int) dtypes.DType {
	if int64(lanes)<<(q.Bits()-1) <= math.MaxInt16 {
		return dtypes.Int16
	}
	return dtypes.Int32
}

// Quantize quantizes and adds the lanes of one device, with the same result as q.SumLanes, and closes them. exps holds
// the shared exponent of each block, and noise each lane's key for stochastic rounding.
//
// A lane that was offloaded to the host is left out of the sum and passed to onHost, so that the caller can quantize
// it there. On success, the caller must download or close the result.
func Quantize(q allreduce.Quantizer, exps []byte, lanes []*Lane, noise []rng.Key, onHost func(allreduce.Lane)) (_ *Sum, err error) {
	s := &Sum{quantizer: q, dtype: SumType(q, len(lanes))}

	// Start with the newest lanes, which are the least likely to have been offloaded. Closing them frees device memory
	// for the sum. After an error, the remaining lanes are only closed.
	for i, lane := range slices.Backward(lanes) {
		if err == nil {
			err = s.addOrPassOn(lane, exps, noise[i], onHost)
		}
		err = errors.Join(err, lane.Close())
	}

	err = errors.Join(err, backend.Free(s.exps))
	if err != nil {
		return nil, errors.Join(err, backend.Free(s.values))
	}
	return s, nil
}

// addOrPassOn adds a lane that is on the device to the sum, and passes a lane that was offloaded to onHost.
func (s *Sum) addOrPassOn(lane *Lane, exps []byte, noise rng.Key, onHost func(allreduce.Lane)) error {
	if !lane.owner.Device.Holds(lane.values) {
		values, err := lane.download()
		if err != nil {
			return err
		}
		onHost(allreduce.Lane{Gradient: values[:lane.size], Noise: noise})
		return nil
	}

	var err error
	if thrown := exceptions.TryCatch[error](func() { err = s.add(lane, exps, noise) }); thrown != nil {
		return thrown
	}
	return err
}

// add quantizes a lane on its device, and adds it to the sum. It may panic while it builds the graph.
func (s *Sum) add(lane *Lane, exps []byte, noise rng.Key) (err error) {
	device := lane.owner.Device
	if s.exps == nil {
		if s.exps, err = device.BufferFromFlatData(0, exps, shapes.Make(dtypes.Uint8, len(exps), 1)); err != nil {
			return err
		}
	}

	key, err := device.BufferFromFlatData(0, noise[:], shapes.Make(dtypes.Uint32, 2))
	if err != nil {
		return err
	}

	inputs := []compute.Buffer{lane.values, s.exps, key}
	if s.values != nil {
		inputs = append(inputs, s.values)
	}

	name := fmt.Sprint("rounding ", s.quantizer, s.dtype)
	outputs, err := lane.owner.Programs.Run(name, inputs, func(_ *Graph, in []*Node) []*Node {
		sum := integers(s.quantizer, in[0], in[1], in[2])
		if len(in) > 3 {
			sumSoFar := in[3]
			sum = Add(sum, ConvertDType(sumSoFar, dtypes.Int32))
		}
		return []*Node{ConvertDType(sum, s.dtype)}
	})
	if err != nil {
		return errors.Join(err, key.Finalize())
	}

	err = backend.Free(s.values, key)
	s.values = outputs[0]
	return err
}

// Download moves the sum to the host, where it is valid until release is called. The device may run other programs
// during the download.
func (s *Sum) Download() (sum allreduce.DeviceSum, release func(), err error) {
	switch {
	case s.values == nil:
		// No lane was on the device, so the sum is empty.
		release = func() {}
	case s.dtype == dtypes.Int16:
		sum.Int16, release, err = offload.Borrow[int16](s.values)
	default:
		sum.Int32, release, err = offload.Borrow[int32](s.values)
	}
	return sum, release, errors.Join(err, backend.Free(s.values))
}

// SumOf returns a Sum that owns a buffer of integers, [blocks, allreduce.Block].
func SumOf(values compute.Buffer) *Sum {
	return &Sum{dtype: backend.ShapesOf([]compute.Buffer{values})[0].DType, values: values}
}

// Values returns the sum, [blocks, allreduce.Block], or nil if no lane was on the device. It is valid until Close is called.
func (s *Sum) Values() compute.Buffer { return s.values }

// Close frees the sum.
func (s *Sum) Close() error { return backend.Free(s.values) }

// SumLanes quantizes and adds all lanes, including offloaded ones, and stores the result in sum. It is meant for checks.
func SumLanes(q allreduce.Quantizer, sum []int32, exps []byte, lanes []*Lane, noise []rng.Key) error {
	clear(sum)
	onDevice, err := Quantize(q, exps, lanes, noise, func(l allreduce.Lane) { q.AddLanes(sum, exps, l) })
	if err != nil {
		return err
	}

	downloaded, release, err := onDevice.Download()
	if err != nil {
		return err
	}
	defer release()

	allreduce.SumDevices(sum, downloaded, allreduce.DeviceSum{Int32: sum})
	return nil
}
