// Package rounding lets a device round and add up the gradients of its lanes, so that device-to-host traffic does not
// grow with their number. The integers are exactly those of allreduce.Quantizer.
//
// A lane's gradient stays on the device until the nodes have agreed on the exponents. If the device needs its memory
// meanwhile (package offload), the gradient is rounded on the host.
package rounding

import (
	"cmp"
	"errors"
	"slices"
	"sync"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/dtypes/bfloat16"
	. "github.com/gomlx/gomlx/core/graph"
	"github.com/gomlx/gomlx/support/exceptions"

	"carillon/allreduce"
	"carillon/internal/parallel"
	"carillon/job/rng"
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
	on     Rounder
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
	g := &Lane{values: outputs[0], on: r}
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
	exps, err := backend.Download[byte](outputs[0])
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
		return backend.Download[float32](g.values)
	}
	half, err := backend.Download[bfloat16.BFloat16](g.values)
	values := make([]float32, len(half))
	parallel.Chunks(len(half), chunk, func(from, to int) {
		for i := from; i < to; i++ {
			values[i] = half[i].Float32()
		}
	})
	return values, err
}

// SumLanes is q.SumLanes for these lanes, each with the random key for rounding it. It closes them. Each device adds up
// its own, all at the same time, and the host adds their sums. An error is a *DeviceError.
func SumLanes(q allreduce.Quantizer, sum []int32, exps []byte, lanes []*Lane, noise []rng.Key) error {
	clear(sum)
	var mu sync.Mutex
	var totals []*total
	for i, lane := range slices.Backward(lanes) { // the last lanes are the likeliest to be on the device, and make room
		k := slices.IndexFunc(totals, func(t *total) bool { return t.Rounder == lane.on })
		if k < 0 {
			k = len(totals)
			totals = append(totals, &total{Rounder: lane.on, quantizer: q, exps: exps, host: sum, mu: &mu})
		}
		totals[k].lanes = append(totals[k].lanes, lane)
		totals[k].noise = append(totals[k].noise, noise[i])
	}
	errs := make([]error, len(totals))
	var devices sync.WaitGroup
	for k, t := range totals {
		devices.Go(func() {
			defer t.Device.Use()()
			if thrown := exceptions.TryCatch[error](func() { errs[k] = t.addAll() }); thrown != nil || errs[k] != nil {
				errs[k] = &DeviceError{t.Device, cmp.Or(thrown, errs[k])}
			}
		})
	}
	devices.Wait()
	return cmp.Or(errs...)
}

// DeviceError says on which device SumLanes has failed.
type DeviceError struct {
	Device *offload.Device
	Err    error
}

func (e *DeviceError) Error() string { return "round the lanes: " + e.Err.Error() }
func (e *DeviceError) Unwrap() error { return e.Err }

// chunk is how many numbers are worth a goroutine.
const chunk = 1 << 17
