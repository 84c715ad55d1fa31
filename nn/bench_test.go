package nn

import (
	"fmt"
	"testing"

	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	"github.com/gomlx/gomlx/core/autodiff"
	. "github.com/gomlx/gomlx/core/graph"
	"github.com/gomlx/gomlx/core/tensors"

	"carillon/backend/backendtest"
)

// BenchmarkAttention_XLA times causal attention and its gradient, with the heads of SmolLM2.
func BenchmarkAttention_XLA(b *testing.B) {
	const heads, keyHeads, width = 9, 3, 64
	be := backendtest.XLA(b).Compute()
	sc := Scores{Scale: 0.125, Causal: true}

	for _, length := range []int{320, 1024, 4096} {
		for _, way := range []string{"blockwise", "fused"} {
			b.Run(fmt.Sprint(way, "/", length), func(b *testing.B) {
				exec := MustNewExec(be, func(q, k, v *Node) []*Node {
					y := SelfAttention(NewParams(q.Graph(), noMethod{}, nil, nil), Sequence{}, q, k, v, sc)
					if way == "blockwise" {
						y = newBlockwise(Sequence{}, length, 0, sc).apply(q, k, v)
					}
					return autodiff.Gradient(ReduceAllSum(Square(y)), q, k, v)
				})

				q := tensors.FromShape(shapes.Make(dtypes.Float32, 1, heads, length, width))
				k := tensors.FromShape(shapes.Make(dtypes.Float32, 1, keyHeads, length, width))
				exec.MustCall(q, k, k)

				for b.Loop() {
					exec.MustCall(q, k, k)
				}

				// There are seven matmuls, half of whose scores are hidden.
				b.ReportMetric(float64(7*heads*length*length*width)/(float64(b.Elapsed())/float64(b.N)), "GFLOP/s")
			})
		}
	}
}
