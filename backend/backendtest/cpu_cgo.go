//go:build cgo && linux && (amd64 || arm64)

package backendtest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/backend/kernels"
)

// EachCPU runs a test on XLA's CPU plugin with each instruction set that this processor has kernels for, on one
// thread and on three. Each run is a subtest, with the given name as a prefix. The test cannot be parallel, because
// the choice of kernels applies to the whole process.
func EachCPU(t *testing.T, name string, test func(t *testing.T, be *backend.Backend)) {
	if kind := XLA(t).Kind(); kind != backend.CPU || len(kernels.Available()) == 0 {
		t.Skipf("this test needs the CPU with AVX2 or NEON; the backend is %s", XLA(t).Why())
	}

	// The kernels that were selected last stay in use for later tests, so finish with the fastest.
	for _, isa := range slices.Backward(kernels.Available()) {
		for _, threads := range []int{1, 3} {
			t.Run(strings.TrimSpace(fmt.Sprintf("%s %s x %d", name, isa, threads)), func(t *testing.T) {
				t.Setenv(kernels.MaxISAEnv, isa)
				be, err := backend.Open(context.Background(), backend.Options{Name: backend.CPU, Threads: threads})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(be.Close)
				test(t, be)
			})
		}
	}
}
