package nn

import (
	"math"
	"testing"

	. "github.com/gomlx/gomlx/core/graph"
	"github.com/gomlx/gomlx/core/tensors"

	"carillon/backend"
	"carillon/backend/backendtest"
)

func TestSoftmaxExp_XLA(t *testing.T) {
	inputs := []float32{maskValue, 0, float32(math.NaN())}
	for x := float32(-85); x < 87; x += 0.013 {
		inputs = append(inputs, x)
	}

	backendtest.Each(t, func(t *testing.T, be *backend.Backend) {
		out, err := CallOnce(be.Compute(), softmaxExp, inputs)
		if err != nil {
			t.Fatal(err)
		}

		for i, y := range tensors.MustCopyFlatData[float32](out) {
			x := float64(inputs[i])
			got := float64(y)
			want := math.Exp(x)

			if math.Abs(got-want) > 3e-7*(1+math.Abs(x))*want || math.IsNaN(got) != math.IsNaN(want) {
				t.Fatalf("exp(%v) is %v, want %v", x, got, want)
			}
		}
	})
}
