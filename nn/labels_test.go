package nn

import (
	"testing"

	. "github.com/gomlx/gomlx/core/graph"
	"github.com/gomlx/gomlx/core/tensors"

	"carillon/backend"
	"carillon/backend/backendtest"
)

func TestLastTokens_XLA(t *testing.T) {
	backendtest.Each(t, func(t *testing.T, be *backend.Backend) {
		out, err := CallOnce(be.Compute(), LastTokens, [][]int32{{1, 1, 0, 0}, {0, 1, 1, 2}, {0, 0, 0, 0}, {1, 0, 0, 0}})
		if err != nil {
			t.Fatal(err)
		}
		for r, got := range tensors.MustCopyFlatData[int32](out) {
			if want := []int32{1, 3, 0, 0}[r]; got != want {
				t.Errorf("row %d: %d, want %d", r, got, want)
			}
		}
	})
}
