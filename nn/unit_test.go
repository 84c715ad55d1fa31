package nn

import (
	"strings"
	"testing"

	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/backend/backendtest"
)

// A block may use its inputs and its parameters. Using another unit's parameter is an error, not a silent zero.
func TestABlockUsesOnlyItsInputs(t *testing.T) {
	for _, tt := range []struct {
		name  string
		block func(p Params, x, outside *Node) *Node
		want  string
	}{
		{"its own parameter", func(p Params, x, _ *Node) *Node { return Add(x, p.In("block").Vector("bias", Zero, 4)) }, ""},
		{"a parameter of another unit", func(_ Params, x, outside *Node) *Node { return Add(x, outside) }, "not in its inputs"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			g := NewGraph(backendtest.Go(t).Compute(), "block")
			defer g.Finalize()
			shape := shapes.Make(dtypes.Float32, 4)
			p := NewParams(g, noMethod{}, func(d Decl) *Node { return Parameter(g, d.Name, shape) }, nil)
			number := Parameter(g, "number", shapes.Make(dtypes.Uint32, 2))
			u := &UnitBuilder{Stack: 0, Layer: 1, In: []*Node{Parameter(g, "x", shape)}, Number: number}

			defer func() {
				thrown := recover()
				if tt.want == "" && thrown == nil {
					return
				}

				err, isError := thrown.(error)
				if tt.want == "" || !isError || !strings.Contains(err.Error(), tt.want) {
					t.Errorf("panic %v, want %q", thrown, tt.want)
				}
			}()

			u.Build(p, func() []*Node {
				outside := p.In("embeddings").Vector("weight", Zero, 4)
				return []*Node{Blocks(p, Layers{Count: 2}, func(_ int, in []*Node) *Node { return tt.block(p, in[0], outside) }, outside)}
			})
		})
	}
}
