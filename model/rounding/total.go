package rounding

import (
	"errors"
	"fmt"
	"math"
	"sync"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/allreduce"
	"carillon/internal/parallel"
	"carillon/job/rng"
	"carillon/model/backend"
	"carillon/model/backend/offload"
)

// total adds up the lanes of one device.
type total struct {
	Rounder
	quantizer   allreduce.Quantizer
	exps        []byte
	lanes       []*Lane
	noise       []rng.Key
	agreed, sum compute.Buffer // on the device; nil before the first lane

	mu   *sync.Mutex // guards host
	host []int32     // the sum of all devices
}

// addAll adds the lanes to the host's sum, and closes them.
func (t *total) addAll() (err error) {
	for i, lane := range t.lanes {
		if err == nil && t.Device.Holds(lane.values) {
			err = t.add(lane, t.noise[i])
		} else if err == nil {
			err = t.addOnHost(lane, t.noise[i])
		}
		err = errors.Join(err, lane.Close())
	}
	if err == nil {
		err = t.downloadSum()
	}
	return errors.Join(err, backend.Free(t.sum, t.agreed))
}

func (t *total) addOnHost(lane *Lane, noise rng.Key) error {
	values, err := lane.Values()
	if err == nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.quantizer.AddLanes(t.host, t.exps, allreduce.Lane{Gradient: values[:len(t.host)], Noise: noise})
	}
	return err
}

// isNarrow reports whether int16 holds the sum of the lanes. Else it is int32.
func (t *total) isNarrow() bool { return int64(len(t.lanes))<<(t.quantizer.Bits()-1) <= math.MaxInt16 }

func (t *total) add(lane *Lane, noise rng.Key) (err error) {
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
		err = backend.Free(t.sum)
		t.sum = outputs[0]
	}
	return errors.Join(err, key.Finalize())
}

// run returns the sum with one more lane.
func (t *total) run(values, key compute.Buffer) ([]compute.Buffer, error) {
	inputs, dtype := []compute.Buffer{values, t.agreed, key}, dtypes.Int32
	if t.sum != nil {
		inputs = append(inputs, t.sum)
	}
	if t.isNarrow() {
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

// downloadSum adds the device's sum to the host's.
func (t *total) downloadSum() error {
	switch {
	case t.sum == nil:
		return nil
	case t.isNarrow():
		return addToHost[int16](t)
	}
	return addToHost[int32](t)
}

func addToHost[T int16 | int32](t *total) error {
	return offload.Read(t.sum, func(x []T) {
		t.mu.Lock()
		defer t.mu.Unlock()
		parallel.Chunks(len(t.host), chunk, func(from, to int) {
			sum := t.host[from:to]
			for i, v := range x[from:to] {
				sum[i] += int32(v)
			}
		})
	})
}
