package backend

import (
	"errors"
	"fmt"
	"sync"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"
)

// Programs runs small graphs on buffers. It compiles each on first use, and is safe for concurrent use.
type Programs struct {
	be compute.Backend

	mu       sync.Mutex
	compiled map[string]*program
}

// NewPrograms returns an empty set of programs for a backend.
func NewPrograms(be compute.Backend) *Programs {
	return &Programs{be: be, compiled: map[string]*program{}}
}

// Run returns the outputs of the graph that build makes of the inputs. The caller frees them. name must tell apart all
// graphs that have inputs of equal shapes.
func (p *Programs) Run(name string, inputs []compute.Buffer, build func(g *Graph, in []*Node) []*Node) ([]compute.Buffer, error) {
	x, err := p.program(name, inputs, func(x *program, in []*Node) []*Node { return build(x.Graph, in) })
	if err != nil {
		return nil, err
	}
	return x.Executable().Execute(inputs, nil, 0)
}

// Update is Run for a graph with one output, which replaces its last input. XLA writes it into that input's memory.
func (p *Programs) Update(name string, inputs []compute.Buffer, build func(in []*Node) *Node) (compute.Buffer, error) {
	last := len(inputs) - 1
	x, err := p.program(name+", in place", inputs, func(x *program, in []*Node) []*Node {
		x.donate = append(make([]bool, last), Alias(in[last], 0))
		return []*Node{build(in)}
	})
	if err != nil {
		return nil, err
	}
	outputs, err := x.Executable().Execute(inputs, x.donate, 0)
	if err != nil {
		return nil, err
	}
	return outputs[0], inputs[last].Finalize()
}

type program struct {
	*Graph
	donate []bool
}

func (p *Programs) program(name string, inputs []compute.Buffer, build func(*program, []*Node) []*Node) (*program, error) {
	all := ShapesOf(inputs)
	key := fmt.Sprint(name, all)
	p.mu.Lock()
	defer p.mu.Unlock()
	if x, ok := p.compiled[key]; ok {
		return x, nil
	}
	x, in := &program{Graph: NewGraph(p.be, "small")}, make([]*Node, len(all))
	for i, shape := range all {
		in[i] = Parameter(x.Graph, fmt.Sprint("input_", i), shape)
	}
	if err := x.Compile(build(x, in)...); err != nil {
		return nil, fmt.Errorf("compile %s: %w", name, err)
	}
	p.compiled[key] = x
	return x, nil
}

// Close frees the compiled programs.
func (p *Programs) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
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
