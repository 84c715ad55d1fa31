package offload_test

import (
	"bytes"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/backend/fakegpu"
	"carillon/backend/offload"
)

// All buffers are vectors of one size, the unit of these tests.
const unit = 4 * 256

var vector = shapes.Make(dtypes.Float32, unit/4)

func filled(x float32) []float32 { return slices.Repeat([]float32{x}, unit/4) }

// chain is a model whose blocks add their weights: block i has the value i.
type chain struct {
	*offload.Device
	programs *backend.Programs
	weights  []compute.Buffer
	log      bytes.Buffer
}

// newChain returns a chain of ten blocks. has is the fake GPU's size in units, and believed is the Device's limit.
func newChain(t *testing.T, has, believed int64) *chain {
	c := &chain{}
	none := func(compute.Executable) int64 { return 0 }
	device := fakegpu.New(backendtest.Go(t).Compute(), has*unit+unit/2, none, fakegpu.Fault{})
	c.Device = offload.New(device, offload.Options{
		Limit:     believed*unit + believed*unit/30,
		Log:       slog.New(slog.NewTextHandler(&c.log, nil)),
		Temporary: none,
	})

	c.programs = backend.NewPrograms(c.Device)
	for i := range 10 {
		c.weights = append(c.weights, c.Move(filled(float32(i)), vector))
	}
	return c
}

func (c *chain) add(a, b compute.Buffer) (compute.Buffer, error) {
	out, err := c.programs.Run("sum", []compute.Buffer{a, b}, func(_ *Graph, in []*Node) []*Node { return []*Node{Add(in[0], in[1])} })
	if err != nil {
		return nil, err
	}
	return out[0], nil
}

// forward runs all blocks, and returns how many units were uploaded and downloaded. With save, it parks each
// block's input.
func (c *chain) forward(t *testing.T, save bool) (up, down int64) {
	before := c.Stats()
	x, err := c.BufferFromFlatData(0, filled(0), vector)
	all := []compute.Buffer{x}
	for i := 0; err == nil && i < len(c.weights); i++ {
		c.Prefetch(c.weights[i+1 : min(i+2, len(c.weights))])
		x, err = c.add(x, c.weights[i])
		if save {
			c.Park(all[i:])
		} else {
			err = errors.Join(err, all[i].Finalize())
		}
		all = append(all, x)
	}
	if err != nil {
		t.Error(err)
		return 0, 0
	}

	after := c.Stats()
	for i, x := range all {
		isKept := save || i == len(c.weights)
		if !isKept {
			continue
		}

		got := filled(0)
		if err := errors.Join(x.ToFlatData(got), x.Finalize()); err != nil {
			t.Error(err)
		}
		if got[5] != float32(i*(i-1)/2) {
			t.Errorf("the input of block %d is %v, want %d", i, got[5], i*(i-1)/2)
		}
	}
	return (after.Up - before.Up) / unit, (after.Down - before.Down) / unit
}

func TestADeviceKeepsWhatFitsAndStreamsTheRest(t *testing.T) {
	// The input and the output take two units, and the weights that are streamed take two more.
	for units, wantUp := range map[int64]int64{12: 1, 8: 1 + 6, 3: 1 + 10} {
		c := newChain(t, units, units)
		c.forward(t, false)
		c.forward(t, false)
		if up, down := c.forward(t, false); up > wantUp || down != 0 || c.log.Len() > 0 {
			t.Errorf("with %d units %d went up and %d came down; want at most %d, and none. Log: %s", units, up, down, wantUp, &c.log)
		}
	}
}

func TestParkedResultsGiveWayBeforeWeights(t *testing.T) {
	if up, down := newChain(t, 15, 15).forward(t, true); up != 1 || down != 6 {
		t.Errorf("%d units went up and %d came down; want the first input, and the 6 that do not fit", up, down)
	}
}

func TestPrefetchedWeightsAreThereBeforeTheirProgram(t *testing.T) {
	c := newChain(t, 5, 5)
	last := c.weights[9]
	if c.Holds(last) {
		t.Fatal("the last block fits")
	}

	c.Prefetch([]compute.Buffer{last})
	if _, err := c.add(c.weights[0], c.weights[1]); err != nil || !c.Holds(last) {
		t.Errorf("the last block is on the device: %t; %v", c.Holds(last), err)
	}
}

func TestADeviceWithLessMemoryThanItSaid(t *testing.T) {
	for _, believed := range []int64{0, 20} {
		c := newChain(t, 5, believed)
		c.forward(t, true)
		warnings := c.log.Len()
		c.forward(t, true)
		if warnings == 0 || c.log.Len() > warnings {
			t.Errorf("want warnings in the first pass only:\n%s", &c.log)
		}
	}
}

func TestAProgramThatCannotFitIsAnError(t *testing.T) {
	c := newChain(t, 2, 2)
	_, err := c.add(c.weights[3], c.weights[4])
	if err == nil || !strings.Contains(err.Error(), "too little memory for one program, which needs 3.1 kB") {
		t.Errorf("error %v", err)
	}
}

func TestPassesAtTheSameTime(t *testing.T) {
	c := newChain(t, 6, 6)
	var passes sync.WaitGroup
	for range 4 {
		passes.Go(func() { c.forward(t, true) })
	}
	passes.Wait()
}

func TestTheBudgetRecoversFromAFailedAllocation(t *testing.T) {
	c := newChain(t, 12, 12)
	limit := c.Stats().Budget

	// Take memory without the Device's knowledge, as another process would.
	intruder, err := c.Backend.BufferFromFlatData(0, filled(0), vector)
	if err != nil {
		t.Fatal(err)
	}

	c.forward(t, false)
	if c.Stats().Budget >= limit || intruder.Finalize() != nil {
		t.Fatalf("the budget is %d of %d bytes, want less", c.Stats().Budget, limit)
	}

	for range 200 {
		c.forward(t, false)
	}
	if c.Stats().Budget != limit {
		t.Errorf("the budget is %d bytes, want all %d again", c.Stats().Budget, limit)
	}
}

func TestFailedAllocationsOfLibrariesAreRecognized(t *testing.T) {
	for text, want := range map[string]bool{
		"PJRT error (code=8): Failed to allocate 1GiB":                         true,
		"PJRT error (code=8): Out of memory while trying to allocate 54.00MiB": true,
		"cublas error: CUBLAS_STATUS_ALLOC_FAILED":                             true,
		"CUDNN_STATUS_INTERNAL_ERROR_DEVICE_ALLOCATION_FAILED":                 true,
		"CUDA_ERROR_OUT_OF_MEMORY":                                             true,
		"CUBLAS_STATUS_EXECUTION_FAILED":                                       false,
	} {
		if offload.IsOutOfMemory(errors.New(text)) != want {
			t.Errorf("%s: want %t", text, want)
		}
	}
}
