//go:build cgo && linux && (amd64 || arm64)

package backend_test

import (
	"bytes"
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
	"carillon/backend/offload"
	"carillon/internal/testtool"
)

// bareGPU is a GPU with a preallocated pool, and without the checks of package offload.
type bareGPU struct {
	compute.Backend
	offload.Allocator
	plugin string // the path of its library
}

// openGPUs opens the GPUs, each with a preallocated pool.
func openGPUs(t *testing.T, pool int64) *backend.Backend {
	t.Helper()
	if os.Getenv(backendtest.DeviceEnv) != backend.CUDA {
		t.Skip("it needs XLA's allocator for GPUs (make e2e SUITE=gpu)")
	}

	options := backend.Options{Name: backend.CUDA, Tried: true, Memory: pool, Preallocate: true, ProgramDir: t.TempDir()}
	be, err := backend.Open(t.Context(), options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(be.Close)
	t.Log("backend", be.Why())
	return be
}

// openBareGPU opens a GPU, which must be the first in this process.
func openBareGPU(t *testing.T, pool int64) bareGPU {
	t.Helper()
	be := openGPUs(t, pool)

	allocators := backend.Allocators()
	if len(allocators) != 1 {
		t.Fatalf("the process has %d GPUs; run this test alone, on one GPU", len(allocators))
	}
	return bareGPU{Backend: be.Offload().Backend, Allocator: allocators[0], plugin: strings.TrimPrefix(be.Choice().Name, backend.CUDA+":")}
}

// allocate returns a new buffer, and the bytes that the allocator has spent on it.
func (g bareGPU) allocate(t *testing.T, bytes int64) (b compute.Buffer, spent int64) {
	t.Helper()
	before := g.Stats().InUse
	b, err := g.BufferFromFlatData(0, make([]uint8, bytes), shapes.Make(dtypes.Uint8, int(bytes)))
	if err != nil {
		t.Fatal(err)
	}
	return b, g.Stats().InUse - before
}

// free frees a buffer, and waits until the allocator has its memory back.
func (g bareGPU) free(t *testing.T, b compute.Buffer) {
	t.Helper()
	before := g.Stats().InUse
	if err := b.Finalize(); err != nil {
		t.Fatal(err)
	}
	testtool.Until(t, "the buffer is freed", func() bool { return g.Stats().InUse < before })
}

func TestTheAllocatorPlacesBuffersAsOffloadExpects(t *testing.T) {
	const (
		mebibyte = 1 << 20
		pool     = 400 * mebibyte
	)
	g := openBareGPU(t, pool)

	// XLA rounds the pool up to 2 MiB.
	empty := g.Stats()
	if empty.InUse != 0 || empty.LargestBlock != empty.Free || empty.Free < pool || empty.Free > pool+2*mebibyte {
		t.Fatalf("an empty pool of %d bytes has the state %+v", pool, empty)
	}

	// A large buffer gets the whole pool only if less than 128 MiB would be left.
	limit := empty.Free - offload.InternalFragmentation(pool)
	for bytes, want := range map[int64]int64{limit: limit, limit + 1: empty.Free} {
		b, spent := g.allocate(t, bytes)
		if spent != want {
			t.Errorf("%d bytes have taken %d, want %d", bytes, spent, want)
		}
		g.free(t, b)
	}

	// Buffers are rounded up to 256 bytes, and follow each other from the pool's lowest address.
	first, spent := g.allocate(t, 1)
	hole, _ := g.allocate(t, 2*mebibyte)
	last, _ := g.allocate(t, 1)

	start := g.Address(first)
	offsets := []int64{g.Address(hole) - start, g.Address(last) - start}
	if want := []int64{256, 256 + 2*mebibyte}; spent != 256 || !slices.Equal(offsets, want) {
		t.Fatalf("a byte has taken %d, and the next buffers are at %v; want 256 and %v", spent, offsets, want)
	}

	g.free(t, hole)
	if s := g.Stats(); s.Free-s.LargestBlock != 2*mebibyte {
		t.Errorf("with a hole of 2 MiB, the state is %+v", s)
	}

	// A small buffer goes into the smallest hole, and gets all of it if less than its own size would be left.
	for bytes, want := range map[int64]int64{mebibyte: mebibyte, mebibyte + 1: 2 * mebibyte} {
		b, spent := g.allocate(t, bytes)
		if offset := g.Address(b) - start; spent != want || offset != offsets[0] {
			t.Errorf("%d bytes have taken %d at %d, want %d at %d", bytes, spent, offset, want, offsets[0])
		}
		g.free(t, b)
	}
}

// Flags that the plugin does not seem to know are left out, so XLA would not report one that it has renamed.
func TestThePinnedPluginGetsEveryFlag(t *testing.T) {
	g := openBareGPU(t, 16<<20)

	if got, want := os.Getenv("XLA_FLAGS"), backend.CUDAFlags(); !strings.HasPrefix(got, want+" ") {
		t.Errorf("XLA_FLAGS is %q, want that it begins with %q", got, want)
	}

	const pinnedLimit = "XLA_PJRT_GPU_HOST_MEMORY_LIMIT_GB"
	library, err := os.ReadFile(g.plugin)
	if err != nil || os.Getenv(pinnedLimit) != "8" || !bytes.Contains(library, []byte(pinnedLimit+"\x00")) {
		t.Errorf("%s is %q; want 8, and that the plugin has this name (%v)", pinnedLimit, os.Getenv(pinnedLimit), err)
	}
}

// A node that cannot measure its GPUs only warns, so no job would show that a kernel or a copy fails.
func TestGPUsAreMeasured(t *testing.T) {
	be := openGPUs(t, 16<<20)
	backend.AcceptSlowDevices(t)

	s, err := backend.MeasureSpeed(be.Devices())
	if err != nil || min(s.BF16, s.Float32, s.Float64, s.Bandwidth, s.Copy) <= 0 || (s.Peer > 0) != (len(be.Devices()) > 1) {
		t.Errorf("%d devices have %+v, %v; want every rate", len(be.Devices()), s, err)
	}

	for i, allocator := range backend.Allocators() {
		if used := allocator.Stats().InUse; used != 0 {
			t.Errorf("%d bytes are left on device %d", used, i)
		}
	}
}

// The allocator waits for ten seconds before it refuses.
func TestXLAsRefusalIsRecognized(t *testing.T) {
	const pool = 16 << 20
	g := openBareGPU(t, pool)

	programs := backend.NewPrograms(g.Backend)
	defer programs.Close()

	_, err := programs.Run("too large", nil, func(g *Graph, _ []*Node) []*Node {
		return []*Node{Iota(g, shapes.Make(dtypes.Float32, pool), 0)}
	})
	if err == nil || !offload.IsOutOfMemory(err) {
		t.Errorf("error %v, want that the device is out of memory", err)
	}

	select {
	case <-g.Launched():
	default:
		t.Error("the launch of the program was not reported")
	}
}

// XLA logs an error if it cannot create the directory for its dumps, and then continues.
func TestAnErrorInXLAsLogIsRecognized(t *testing.T) {
	dir := filepath.Join(os.DevNull, "dumps")
	t.Setenv(backend.FlagsEnv, "--xla_dump_to="+dir)
	g := openBareGPU(t, 16<<20)

	program := NewGraph(g.Backend, "program")
	defer program.Finalize()
	if err := program.Compile(Parameter(program, "x", shapes.Make(dtypes.Float32, 4))); err != nil {
		t.Fatal(err)
	}

	logged := backend.TakeLoggedErrors()
	if !slices.ContainsFunc(logged, func(message string) bool { return strings.Contains(message, os.DevNull) }) {
		t.Errorf("the logged errors are %q, want one about %s", logged, dir)
	}
}
