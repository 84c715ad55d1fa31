package backend_test

import (
	"testing"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/internal/rawgraph"
)

// XNNPACK, inside XLA's CPU plugin, caches the right-hand matrix of a matmul by its
// address, and uses it even after other numbers were written there.
func TestAProductUsesNewNumbersAtAnOldAddress_XLA(t *testing.T) {
	backendtest.Each(t, func(t *testing.T, be *backend.Backend) {
		const rows, cols = 128, 512
		x := shapes.Make(dtypes.Float32, rows, cols)
		w := shapes.Make(dtypes.Float32, cols, cols)
		g := NewGraph(be.Compute(), t.Name())
		defer g.Finalize()
		if err := g.Compile(MatMul(Parameter(g, "x", x), Parameter(g, "w", w))); err != nil {
			t.Fatal(err)
		}

		ones := upload(t, be, x, 1)
		for i := range 20 {
			want := float32(i + 1)
			weights := upload(t, be, w, want)
			out, err := rawgraph.Of(g).Executable().Execute([]compute.Buffer{ones, weights}, nil, 0)
			if err != nil {
				t.Fatal(err)
			}

			got := make([]float32, rows*cols)
			if err := out[0].ToFlatData(got); err != nil {
				t.Fatal(err)
			}
			if got[0] != cols*want {
				t.Fatalf("the product with weights of %v is %v, want %v", want, got[0], cols*want)
			}

			// Free the buffers, so that the next weights get the same address.
			for _, b := range []compute.Buffer{weights, out[0]} {
				if err := b.Finalize(); err != nil {
					t.Fatal(err)
				}
			}
		}
	})
}

// upload returns a buffer that is filled with one value.
func upload(t *testing.T, be *backend.Backend, shape shapes.Shape, value float32) compute.Buffer {
	t.Helper()
	flat := make([]float32, shape.Size())
	for i := range flat {
		flat[i] = value
	}
	b, err := be.Compute().BufferFromFlatData(0, flat, shape)
	if err != nil {
		t.Fatal(err)
	}
	return b
}
