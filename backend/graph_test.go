package backend_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/backend"
	"carillon/internal/rawgraph"
	"carillon/job/rng"
)

type tensor struct {
	shape  shapes.Shape
	values []float32
}

func randomTensor(seed uint64, dims ...int) tensor {
	x := tensor{shape: shapes.Make(dtypes.Float32, dims...)}
	key := rng.NewKey(seed, rng.ForInit)
	for i := range x.shape.Size() {
		x.values = append(x.values, key.Uniform(uint64(i))-0.5)
	}
	return x
}

// compile returns a function that runs a graph on the inputs. It is safe for concurrent use.
func compile(t *testing.T, be *backend.Backend, build func([]*Node) []*Node, inputs ...tensor) (run func() [][]float32) {
	t.Helper()
	g := NewGraph(be.Compute(), "test")
	t.Cleanup(g.Finalize)

	var nodes []*Node
	var buffers []compute.Buffer
	for i, x := range inputs {
		b, err := be.Compute().BufferFromFlatData(0, x.values, x.shape)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = b.Finalize() })
		nodes = append(nodes, Parameter(g, fmt.Sprint("x", i), x.shape))
		buffers = append(buffers, b)
	}

	if err := g.Compile(build(nodes)...); err != nil {
		t.Fatal(err)
	}

	return func() (all [][]float32) {
		outputs, err := rawgraph.Of(g).Executable().Execute(buffers, nil, 0)
		for i, b := range outputs {
			all = append(all, make([]float32, rawgraph.Of(g).Executable().Outputs()[i].Size()))
			err = errors.Join(err, b.ToFlatData(all[i]), b.Finalize())
		}
		if err != nil {
			t.Error(err)
		}
		return all
	}
}
