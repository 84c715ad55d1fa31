package backend

import (
	"errors"
	"fmt"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/internal/rawgraph"
)

// Programs runs small graphs on buffers. It compiles each on first use, and is safe for concurrent use.
type Programs struct {
	be compute.Backend

	// mu guards compiled. It is a channel, so that virtual time (package testing/synctest) advances while a goroutine waits for it.
	mu       chan struct{}
	compiled map[string]*Graph
}

// NewPrograms returns an empty set of programs for a backend.
func NewPrograms(be compute.Backend) *Programs {
	return &Programs{be: be, mu: make(chan struct{}, 1), compiled: map[string]*Graph{}}
}

func (p *Programs) lock() (unlock func()) {
	p.mu <- struct{}{}
	return func() { <-p.mu }
}

// Run executes the graph that build defines on the inputs, and returns its outputs, which the caller must free.
// Graphs are cached by name and input shapes, so different graphs need different names.
func (p *Programs) Run(name string, inputs []compute.Buffer, build func(g *Graph, in []*Node) []*Node) ([]compute.Buffer, error) {
	g, err := p.graph(name, inputs, build)
	if err != nil {
		return nil, fmt.Errorf("compile %s: %w", name, err)
	}
	return rawgraph.Of(g).Executable().Execute(inputs, nil, 0)
}

func (p *Programs) graph(name string, inputs []compute.Buffer, build func(*Graph, []*Node) []*Node) (*Graph, error) {
	all := ShapesOf(inputs)
	key := fmt.Sprint(name, all)

	defer p.lock()()

	if g, ok := p.compiled[key]; ok {
		return g, nil
	}

	g := NewGraph(p.be, "small")
	in := make([]*Node, len(all))
	for i, shape := range all {
		in[i] = Parameter(g, fmt.Sprint("input_", i), shape)
	}
	if err := g.Compile(build(g, in)...); err != nil {
		return nil, err
	}

	p.compiled[key] = g
	return g, nil
}

// Close frees the compiled programs.
func (p *Programs) Close() {
	defer p.lock()()

	for _, g := range p.compiled {
		g.Finalize()
	}
	clear(p.compiled)
}

// ShapesOf returns the shapes of buffers. It panics if one was finalized.
func ShapesOf(all []compute.Buffer) (out []shapes.Shape) {
	for _, b := range all {
		shape, err := b.Shape()
		if err != nil {
			panic(err)
		}
		out = append(out, shape)
	}
	return out
}

// Download copies a buffer's elements to the host.
func Download[T any](b compute.Buffer) ([]T, error) {
	x := make([]T, ShapesOf([]compute.Buffer{b})[0].Size())
	return x, b.ToFlatData(x)
}

// Free frees buffers; some may be nil.
func Free(all ...compute.Buffer) (err error) {
	for _, b := range all {
		if b != nil {
			err = errors.Join(err, b.Finalize())
		}
	}
	return err
}
