//go:build cgo && linux && (amd64 || arm64)

package backend_test

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/internal/rawgraph"
)

// The second time, a program comes from the cache, and computes the same.
func TestCompiledProgramsAreKept_XLA(t *testing.T) { withEachClient(t, testProgramsAreKept) }

// withEachClient runs a test on the CPU, on the fake GPU, and with the CPU's plugin opened as that of a device.
func withEachClient(t *testing.T, test func(*testing.T, *backend.Backend)) {
	t.Run(backend.CPU, func(t *testing.T) { test(t, backendtest.XLA(t)) })
	t.Run(backend.FakeGPU, func(t *testing.T) { test(t, backendtest.FakeGPU(t, 0)) })
	t.Run(backend.TPU, func(t *testing.T) {
		be, err := backend.Open(t.Context(), backend.Options{Name: "tpu:" + fakePlugin(t), Tried: true})
		if err != nil {
			t.Fatal(err)
		}
		defer be.Close()
		test(t, be)
	})
}

func testProgramsAreKept(t *testing.T, be *backend.Backend) {
	first := cosines(t, be)
	_, before := backend.Compilations()
	second := cosines(t, be)
	if _, loaded := backend.Compilations(); loaded != before+1 {
		t.Errorf("%d programs came from the cache, want 1", loaded-before)
	}
	if !slices.Equal(first, second) {
		t.Errorf("the compiled program gives %v, the kept one %v", first, second)
	}
}

// Equal programs, such as those of a model's blocks, are in memory once, until the last one is freed.
func TestEqualProgramsAreShared_XLA_Race(t *testing.T) { withEachClient(t, testProgramsAreShared) }

func testProgramsAreShared(t *testing.T, be *backend.Backend) {
	before := backend.ProgramsInMemory()
	first := cosine(t, be)
	second := cosine(t, be)
	if n := backend.ProgramsInMemory() - before; n != 1 {
		t.Errorf("%d programs are in memory, want 1", n)
	}
	if id := be.ProgramID(rawgraph.Of(first).Executable()); id == 0 || id != be.ProgramID(rawgraph.Of(second).Executable()) {
		t.Errorf("the equal programs have the numbers %d and %d", id, be.ProgramID(rawgraph.Of(second).Executable()))
	}

	first.Finalize()
	run(t, be, second)
	second.Finalize()
	if n := backend.ProgramsInMemory() - before; n != 0 {
		t.Errorf("%d programs are in memory after the last one was freed", n)
	}
}

// cosines compiles and runs a small program.
func cosines(t *testing.T, be *backend.Backend) []float32 {
	t.Helper()
	g := cosine(t, be)
	defer g.Finalize()
	return run(t, be, g)
}

var shape = shapes.Make(dtypes.Float32, 4)

func cosine(t *testing.T, be *backend.Backend) *Graph {
	t.Helper()
	g := NewGraph(be.Compute(), "cosine")
	if err := g.Compile(Cos(Parameter(g, "x", shape))); err != nil {
		t.Fatal(err)
	}
	return g
}

func run(t *testing.T, be *backend.Backend, g *Graph) []float32 {
	t.Helper()
	x := []float32{1, 2, 3, 4}
	in, err := be.Compute().BufferFromFlatData(0, x, shape)
	if err != nil {
		t.Fatal(err)
	}
	defer in.Finalize()

	out, err := rawgraph.Of(g).Executable().Execute([]compute.Buffer{in}, nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer out[0].Finalize()

	if err := out[0].ToFlatData(x); err != nil {
		t.Fatal(err)
	}
	return x
}

// go-xla takes a plugin whose name contains "nvidia" or "cuda" for a GPU's.
func TestTheCPUIsNoGPUWhereverItsPluginIs_XLA(t *testing.T) {
	want := backendtest.XLA(t).Compute().Capabilities().Operations

	cache := filepath.Join(t.TempDir(), "nvidia")
	if err := os.Symlink(cacheWithoutCUDA(t), cache); err != nil {
		t.Fatal(err)
	}

	be, err := backend.Open(t.Context(), backend.Options{Name: backend.CPU, CacheDir: cache, Offline: true})
	if err != nil {
		t.Fatal(err)
	}
	defer be.Close()

	if !strings.Contains(be.Why(), cache) || !maps.Equal(be.Compute().Capabilities().Operations, want) {
		t.Errorf("%s has other operations than the usual plugin", be.Why())
	}
}
