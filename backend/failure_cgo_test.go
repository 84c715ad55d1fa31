//go:build cgo && linux && (amd64 || arm64)

package backend_test

import (
	"os"
	"testing"

	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/backend/offload"
)

// A program's output fits into the pool, and its temporary memory does not. XLA would allocate the first, and never free it.
func TestAFailedProgramKeepsNoMemory(t *testing.T) {
	if os.Getenv(backendtest.DeviceEnv) != backend.CUDA {
		t.Skip("it needs XLA's allocator for GPUs (make e2e SUITE=gpu)")
	}

	const (
		pool = 64 << 20
		side = 2560 // a square matrix of float32 is 25 MiB
	)
	be, err := backend.Open(t.Context(), backend.Options{Name: backend.CUDA, Tried: true, Memory: pool, Preallocate: true})
	if err != nil {
		t.Fatal(err)
	}
	defer be.Close()
	t.Log("backend", be.Why())

	programs := backend.NewPrograms(be.Compute())
	defer programs.Close()

	_, err = programs.Run("too large", nil, func(g *Graph, _ []*Node) []*Node {
		x := Iota(g, shapes.Make(dtypes.Float32, side, 2*side), 0)
		return []*Node{Einsum("ik,jk->ij", x, x)}
	})
	if err == nil || !offload.IsOutOfMemory(err) {
		t.Fatalf("error %v, want that the device is out of memory", err)
	}

	most := make([]float32, pool/4*7/8)
	if _, err := be.Compute().BufferFromFlatData(0, most, shapes.Make(dtypes.Float32, len(most))); err != nil {
		t.Errorf("the pool is not empty after the failure: %v", err)
	}
}
