package cost

import (
	"testing"

	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/backend/backendtest"
)

func TestWidenedCountsAParameterOnce(t *testing.T) {
	g := NewGraph(backendtest.Go(t).Compute(), "test")
	x := Parameter(g, "x", shapes.Make(dtypes.BFloat16, 4, 4))
	y := MatMul(x, x)

	if got := NewLiveness(g.Nodes(), []*Node{y}, AsOnGPU).Widened(); got != 64 {
		t.Errorf("got %d bytes; want 64", got)
	}
}

func TestOnlyComputedExpertsCountAsDequantized(t *testing.T) {
	g := NewGraph(backendtest.Go(t).Compute(), "test")
	stored := Parameter(g, "w", shapes.Make(dtypes.Float32, 4, 2, 2))
	tiles := Parameter(g, "tiles", shapes.Make(dtypes.Int32, 3, 1))

	for weights, want := range map[*Node]int64{stored: 0, MulScalar(stored, 2): 64} {
		y := Gather(weights, tiles)
		if got := NewLiveness(g.Nodes(), []*Node{y}, AsOnGPU).Dequantized(); got != want {
			t.Errorf("%v: got %d bytes; want %d", weights, got, want)
		}
	}
}
