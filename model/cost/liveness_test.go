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
