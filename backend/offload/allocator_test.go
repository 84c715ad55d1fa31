package offload_test

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"testing"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/backend/offload"
)

// pool is a backend whose buffers have addresses, so that its memory can be fragmented. test/gpu has XLA's real allocator.
type pool struct {
	compute.Backend
	t        *testing.T
	size     int64
	launched chan struct{}

	mu     sync.Mutex
	blocks map[int64]int64 // the size of the block at each address in use
}

type placed struct {
	compute.Buffer
	pool    *pool
	address int64
}

// holes returns the free blocks as addresses and sizes, in order. p.mu is held.
func (p *pool) holes() (all [][2]int64) {
	var end int64
	for _, address := range slices.Sorted(maps.Keys(p.blocks)) {
		all = append(all, [2]int64{end, address - end})
		end = address + p.blocks[address]
	}
	return append(all, [2]int64{end, p.size - end})
}

func (p *pool) Launched() <-chan struct{} { return p.launched }

func (p *pool) Address(b compute.Buffer) int64 { return b.(*placed).address }

func (p *pool) Stats() (s offload.AllocatorStats) {
	p.mu.Lock()
	defer p.mu.Unlock()

	for _, hole := range p.holes() {
		s.Free += hole[1]
		s.LargestBlock = max(s.LargestBlock, hole[1])
	}
	s.InUse = p.size - s.Free
	return s
}

// place gives a buffer the first hole that is large enough. The test fails if there is none.
func (p *pool) place(b compute.Buffer, shape shapes.Shape) (compute.Buffer, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	size := int64(shape.ByteSize())
	for _, hole := range p.holes() {
		if hole[1] >= size {
			p.blocks[hole[0]] = size
			return &placed{Buffer: b, pool: p, address: hole[0]}, nil
		}
	}

	p.t.Errorf("an allocation of %d bytes has failed; the holes are %v", size, p.holes())
	return nil, errors.New("out of memory")
}

func (p *pool) BufferFromFlatData(number compute.DeviceNum, flat any, shape shapes.Shape) (compute.Buffer, error) {
	b, err := p.Backend.BufferFromFlatData(number, flat, shape)
	if err != nil {
		return nil, err
	}
	return p.place(b, shape)
}

func (b *placed) Finalize() error {
	b.pool.mu.Lock()
	defer b.pool.mu.Unlock()

	delete(b.pool.blocks, b.address)
	return b.Buffer.Finalize()
}

type poolBuilder struct {
	compute.Builder
	pool *pool
}

type poolProgram struct {
	compute.Executable
	pool *pool
}

func (p *pool) Builder(name string) compute.Builder {
	return poolBuilder{Builder: p.Backend.Builder(name), pool: p}
}

func (b poolBuilder) Compile() (compute.Executable, error) {
	x, err := b.Builder.Compile()
	return poolProgram{Executable: x, pool: b.pool}, err
}

// Execute runs a program with one output.
func (x poolProgram) Execute(inputs []compute.Buffer, donate []bool, number compute.DeviceNum) ([]compute.Buffer, error) {
	var onHost []compute.Buffer
	for _, b := range inputs {
		onHost = append(onHost, b.(*placed).Buffer)
	}

	outputs, err := x.Executable.Execute(onHost, donate, number)
	if err != nil {
		return nil, err
	}

	outputs[0], err = x.pool.place(outputs[0], x.Outputs()[0])
	x.pool.launched <- struct{}{}
	return outputs, err
}

// newPooledChain returns a chain of ten blocks on a pool of the given size.
func newPooledChain(t *testing.T, units int64) *chain {
	p := &pool{Backend: backendtest.Go(t).Compute(), t: t, size: units * unit, launched: make(chan struct{}, 1), blocks: map[int64]int64{}}

	c := &chain{}
	c.Device = offload.New(p, offload.Options{
		Log:       slog.New(slog.NewTextHandler(&c.log, nil)),
		Temporary: func(compute.Executable) int64 { return 0 },
		Allocator: p,
	})
	c.programs = backend.NewPrograms(c.Device)
	for i := range 10 {
		c.weights = append(c.weights, c.Move(filled(float32(i)), vector))
	}
	return c
}

// repeat runs a program whose output is several copies of a block's weights.
func (c *chain) repeat(block, times int) ([]float32, error) {
	out, err := c.programs.Run(fmt.Sprint("repeat ", times), c.weights[block:block+1], func(_ *Graph, in []*Node) []*Node {
		return []*Node{BroadcastToShape(InsertAxes(in[0], 0), shapes.Make(dtypes.Float32, times, unit/4))}
	})
	if err != nil {
		return nil, err
	}

	values := make([]float32, times*unit/4)
	return values, errors.Join(out[0].ToFlatData(values), out[0].Finalize())
}

func TestAnInputInTheMiddleIsMoved(t *testing.T) {
	c := newPooledChain(t, 5)

	values, err := c.repeat(2, 4)
	if err != nil || values[len(values)-1] != 2 || c.Stats().Compactions != 1 {
		t.Errorf("error %v after %d compactions; want the block's values after one", err, c.Stats().Compactions)
	}
}

// The weights lie in the order of the blocks, and the even ones were used last. Evicting by use would free every other unit first.
func TestOnlyNeighborsAreEvictedForABlock(t *testing.T) {
	c := newPooledChain(t, 11)
	for block := 0; block < 10; block += 2 {
		if _, err := c.repeat(block, 1); err != nil {
			t.Fatal(err)
		}
	}

	if _, err := c.repeat(0, 3); err != nil {
		t.Fatal(err)
	}
	if held := c.Stats().Used / unit; held < 6 {
		t.Errorf("%d of 10 weights remain; want that at most 4 make way for 3 units", held)
	}
}

func TestAProgramThatCannotFitIsNotLaunched(t *testing.T) {
	c := newPooledChain(t, 5)

	if _, err := c.repeat(2, 5); err == nil || !offload.IsOutOfMemory(err) {
		t.Errorf("error %v, want that the device is out of memory", err)
	}
	c.forward(t, true)
}

func TestUploadsDoNotTakeTheMemoryOfAProgram(t *testing.T) {
	c := newPooledChain(t, 3)

	var passes sync.WaitGroup
	for range 4 {
		passes.Go(func() { c.forward(t, true) })
	}
	passes.Wait()
}
