// Package rounding lets a device round and add up the gradients of its lanes, so that what comes down from it does not
// grow with their number. The integers are exactly those of allreduce.Quantizer.
//
// A lane's gradient stays on the device until the nodes have agreed on the exponents. If the device needs its memory
// meanwhile (package offload), the gradient is rounded on the host.
package rounding

import (
	"errors"
	"fmt"
	"math"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/dtypes/bfloat16"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/allreduce"
	"carillon/internal/parallel"
	"carillon/job"
	"carillon/model/backend"
	"carillon/model/backend/offload"
)

// Rounder rounds gradients on a device. Its methods return GoMLX's errors; building a graph may panic.
type Rounder struct {
	Device   *offload.Device
	Programs *backend.Programs // for Device
}

// Lane is one part of a lane's gradient.
type Lane struct {
	values compute.Buffer // float32 or bfloat16 [blocks, allreduce.Block], with zeros at the end
	exps   []byte
}

// Keep returns the gradient that build makes of the inputs: a float32 vector, which with half is rounded to bfloat16.
// name is as for backend.Programs.
func (r Rounder) Keep(name string, inputs []compute.Buffer, half bool, build func(*Graph, []*Node) *Node) (*Lane, error) {
	outputs, err := r.Programs.Run(name, inputs, func(g *Graph, in []*Node) []*Node {
		values := inBlocks(build(g, in))
		if half {
			values = ConvertDType(values, dtypes.BFloat16)
		}
		return []*Node{values}
	})
	if err != nil {
		return nil, err
	}
	g := &Lane{values: outputs[0]}
	if g.exps, err = r.exponents(g.values); err != nil {
		return nil, errors.Join(err, g.Close())
	}
	return g, nil
}

// exponents has a program of its own: within one, a compiler may take them from the numbers before their rounding to bfloat16.
func (r Rounder) exponents(values compute.Buffer) ([]byte, error) {
	outputs, err := r.Programs.Run("exponents", []compute.Buffer{values}, func(_ *Graph, in []*Node) []*Node {
		return []*Node{exponents(in[0])}
	})
	if err != nil {
		return nil, err
	}
	exps, err := download[byte](outputs[0])
	return exps, errors.Join(err, backend.Free(outputs...))
}

// MaxExponents is allreduce.MaxExponents for this gradient.
func (g *Lane) MaxExponents(dst []byte) {
	for b, e := range g.exps {
		dst[b] = max(dst[b], e)
	}
}

// Close frees the gradient.
func (g *Lane) Close() error { return g.values.Finalize() }

// Values returns the gradient, and zeros up to the end of its last block.
func (g *Lane) Values() ([]float32, error) {
	if shape, _ := g.values.Shape(); shape.DType == dtypes.Float32 {
		return download[float32](g.values)
	}
	half, err := download[bfloat16.BFloat16](g.values)
	values := make([]float32, len(half))
	parallel.Chunks(len(half), chunk, func(from, to int) {
		for i := from; i < to; i++ {
			values[i] = half[i].Float32()
		}
	})
	return values, err
}

// SumLanes is q.SumLanes for these lanes, each with the random key for rounding it. It closes them.
func (r Rounder) SumLanes(q allreduce.Quantizer, sum []int32, exps []byte, lanes []*Lane, noise []job.RandomKey) (err error) {
	clear(sum)
	t := total{Rounder: r, quantizer: q, exps: exps, narrow: int64(len(lanes))<<(q.Bits()-1) <= math.MaxInt16}
	for i := len(lanes) - 1; i >= 0; i-- { // the last lanes are the likeliest to be on the device, and make room
		if err == nil && r.Device.Holds(lanes[i].values) {
			err = t.add(lanes[i], noise[i])
		} else if err == nil {
			err = addOnHost(q, sum, exps, lanes[i], noise[i])
		}
		err = errors.Join(err, lanes[i].Close())
	}
	if err == nil {
		err = t.addTo(sum)
	}
	return errors.Join(err, backend.Free(t.sum, t.agreed))
}

func addOnHost(q allreduce.Quantizer, sum []int32, exps []byte, lane *Lane, noise job.RandomKey) error {
	values, err := lane.Values()
	if err == nil {
		q.AddLanes(sum, exps, allreduce.Lane{Gradient: values[:len(sum)], Noise: noise})
	}
	return err
}

// total is the sum of the lanes that the device has rounded so far.
type total struct {
	Rounder
	quantizer   allreduce.Quantizer
	exps        []byte
	narrow      bool           // int16 holds the sum of all lanes; else it is int32
	agreed, sum compute.Buffer // nil before the first lane
}

func (t *total) add(lane *Lane, noise job.RandomKey) (err error) {
	if t.agreed == nil {
		if t.agreed, err = t.Device.BufferFromFlatData(0, t.exps, shapes.Make(dtypes.Uint8, len(t.exps), 1)); err != nil {
			return err
		}
	}
	key, err := t.Device.BufferFromFlatData(0, noise[:], shapes.Make(dtypes.Uint32, 2))
	if err != nil {
		return err
	}
	outputs, err := t.run(lane.values, key)
	if err == nil {
		err, t.sum = backend.Free(t.sum), outputs[0]
	}
	return errors.Join(err, key.Finalize())
}

// run returns the sum with one more lane.
func (t *total) run(values, key compute.Buffer) ([]compute.Buffer, error) {
	inputs, dtype := []compute.Buffer{values, t.agreed, key}, dtypes.Int32
	if t.sum != nil {
		inputs = append(inputs, t.sum)
	}
	if t.narrow {
		dtype = dtypes.Int16
	}
	return t.Programs.Run(fmt.Sprint("rounding ", t.quantizer, dtype), inputs, func(_ *Graph, in []*Node) []*Node {
		sum := integers(t.quantizer, in[0], in[1], in[2])
		if len(in) > 3 {
			sum = Add(sum, ConvertDType(in[3], dtypes.Int32))
		}
		return []*Node{ConvertDType(sum, dtype)}
	})
}

// addTo adds the device's sum to the host's.
func (t *total) addTo(sum []int32) error {
	switch {
	case t.sum == nil:
		return nil
	case t.narrow:
		return addBuffer[int16](sum, t.sum)
	}
	return addBuffer[int32](sum, t.sum)
}

func addBuffer[T int16 | int32](sum []int32, b compute.Buffer) error {
	x, err := download[T](b)
	parallel.Chunks(len(sum), chunk, func(from, to int) {
		for i := from; i < to; i++ {
			sum[i] += int32(x[i])
		}
	})
	return err
}

// chunk is how many numbers are worth a goroutine.
const chunk = 1 << 17

func download[T any](b compute.Buffer) ([]T, error) {
	x := make([]T, backend.ShapesOf([]compute.Buffer{b})[0].Size())
	return x, b.ToFlatData(x)
}
