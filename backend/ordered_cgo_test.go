//go:build cgo && linux && (amd64 || arm64)

package backend_test

import (
	"math"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/gomlx/compute/dtypes"
	. "github.com/gomlx/gomlx/core/graph"
	"golang.org/x/sys/unix"

	"carillon/backend"
	"carillon/backend/backendtest"
)

// matmulSizes are batch, m, n and k: around the edges of vectors, tiles and blocks, and large enough to be shared
// by threads.
var matmulSizes = [][4]int{
	{1, 1, 1, 1}, {1, 1, 1, 9}, {1, 5, 1, 1}, {1, 1, 37, 12}, {1, 1, 64, 7}, {1, 1, 700, 400}, {2, 3, 48, 70}, {1, 6, 8, 385},
	{3, 7, 17, 5}, {1, 13, 65, 66}, {1, 33, 450, 401}, {12, 40, 40, 200}, {1, 97, 300, 390}, {1, 101, 7, 3}, {1, 8, 1700, 8},
	{1, 192, 130, 70}, {1, 193, 300, 390}, {1, 197, 7, 3}, {1, 7, 9, 256}, {1, 64, 71, 1600},
	{2, 2, 37, 12}, {1, 3, 64, 400}, {1, 4, 17, 8}, {1, 5, 33, 4}, {1, 6, 48, 72},
}

// Each kernel gives the bits of the definition in package kernels, for each layout of the factors.
func TestMatmulsAreAsDefined_XLA(t *testing.T) {
	wants := map[[4]int][]float32{}
	for _, size := range matmulSizes {
		wants[size] = definedMatmul(size)
	}

	backendtest.EachCPU(t, "", func(t *testing.T, be *backend.Backend) {
		for _, size := range matmulSizes {
			a, b := matmulFactors(size)
			for layout, got := range compile(t, be, matmulsInAllLayouts, a, b)() {
				if !slices.Equal(got, wants[size]) {
					t.Errorf("size %v, layout %d differs from the definition", size, layout)
				}
			}
		}
	})
}

// matmulFactors returns the factors for one of matmulSizes, with the shapes [batch, m, k] and [batch, k, n].
func matmulFactors(size [4]int) (a, b tensor) {
	return randomTensor(1, size[0], size[1], size[3]), randomTensor(2, size[0], size[3], size[2])
}

// definedMatmul multiplies the matmulFactors of a size with one chain of FMAs for each element.
func definedMatmul(size [4]int) []float32 {
	batch := size[0]
	m := size[1]
	n := size[2]
	k := size[3]
	a, b := matmulFactors(size)

	product := make([]float32, batch*m*n)
	for i := range product {
		row := i / n
		column := i % n
		matrix := i / (m * n)

		// An FMA in float64 rounds twice here, which changes only one result in 2^29.
		for j := range k {
			left := float64(a.values[row*k+j])
			right := float64(b.values[(matrix*k+j)*n+column])
			product[i] = float32(math.FMA(left, right, float64(product[i])))
		}
	}
	return product
}

func matmulsInAllLayouts(x []*Node) (all []*Node) {
	layouts := func(x *Node, axes string) map[string]*Node {
		return map[string]*Node{
			axes:                            x,
			axes[:1] + axes[2:] + axes[1:2]: Transpose(x, 1, 2),
			axes[1:2] + axes[:1] + axes[2:]: Transpose(x, 0, 1),
		}
	}

	for _, left := range []string{"bmk", "bkm", "mbk"} {
		for _, right := range []string{"bkn", "bnk"} {
			at := func(axes, axis string) []int { return []int{strings.Index(axes, axis)} }
			a := layouts(x[0], "bmk")[left]
			b := layouts(x[1], "bkn")[right]
			all = append(all, Dot(a, b).General(at(left, "k"), at(left, "b"), at(right, "k"), at(right, "b")))
		}
	}
	return all
}

// Threads that share a matmul must all treat denormal numbers alike, or the bits would depend on timing.
func TestAllThreadsFlushDenormals_XLA(t *testing.T) {
	backendtest.EachCPU(t, "", func(t *testing.T, be *backend.Backend) {
		run := compile(t, be, func(x []*Node) []*Node {
			tiny := MulScalar(x[0], 1e-20)
			return []*Node{Einsum("ij,jk->ik", tiny, tiny)}
		}, randomTensor(1, 768, 768))
		for range 3 {
			if i := slices.IndexFunc(run()[0], func(x float32) bool { return x != 0 }); i >= 0 {
				t.Fatalf("element %d is not flushed to zero", i)
			}
		}
	})
}

func TestSumsAreAsDefined_XLA(t *testing.T) {
	backendtest.EachCPU(t, "", checkSums)
}

func checkSums(t *testing.T, be *backend.Backend) {
	for _, size := range [][3]int{{1, 1, 1}, {3, 15, 1}, {2, 1000, 1}, {2, 33, 5}, {1, 7, 300}} {
		outer := size[0]
		k := size[1]
		inner := size[2]
		x := randomTensor(3, outer, k, inner)
		want := make([]float32, outer*inner)

		// Large terms that cancel make the order of additions visible even in float64.
		for i := 0; i < len(x.values); i += 3 {
			x.values[i] = 1e15 * float32(1-2*(i/3/inner%2))
		}

		for i := range want {
			want[i] = definedSum(x.values[i/inner*k*inner+i%inner:], k, inner)
		}

		run := compile(t, be, func(x []*Node) []*Node { return []*Node{ReduceSum(x[0], 1)} }, x)
		if got := run()[0]; !slices.Equal(got, want) {
			t.Errorf("size %v: %v, want %v", size, got, want)
		}
	}
}

func definedSum(x []float32, k, stride int) float32 {
	partial := make([]float64, 1)
	if stride == 1 {
		partial = make([]float64, 16)
	}
	for j := range k {
		partial[j%len(partial)] += float64(x[j*stride])
	}

	for _, s := range partial[1:] {
		partial[0] += s
	}
	return float32(partial[0])
}

// Small integers add up exactly, so the Go backend is the reference for which terms a sum has.
func TestSumsOverAnyAxes_XLA(t *testing.T) {
	x := randomTensor(4, 2, 3, 4, 5)
	sums := func(x []*Node) (all []*Node) {
		for _, axes := range [][]int{nil, {0}, {3}, {1, 2}, {0, 2}, {3, 1}, {0, 1, 3}} {
			all = append(all, ReduceSum(Floor(MulScalar(x[0], 100)), axes...))
		}
		return all
	}

	got := compile(t, backendtest.XLA(t), sums, x)()
	want := compile(t, backendtest.Go(t), sums, x)()
	if !slices.EqualFunc(got, want, slices.Equal) {
		t.Errorf("%v, want %v", got, want)
	}
}

// Programs that run at the same time give the bits that each gives alone.
func TestProgramsRunAtTheSameTime_XLA_Race(t *testing.T) {
	backendtest.EachCPU(t, "", func(t *testing.T, be *backend.Backend) {
		run := compile(t, be, matmulsInAllLayouts, randomTensor(1, 1, 33, 401), randomTensor(2, 1, 401, 450))
		want := run()

		var lanes sync.WaitGroup
		for range 5 {
			lanes.Go(func() {
				if !slices.EqualFunc(run(), want, slices.Equal) {
					t.Error("other bits than alone")
				}
			})
		}
		lanes.Wait()
	})
}

func TestMachineDependentOperationsAreFound_XLA(t *testing.T) {
	backendtest.EachCPU(t, "", func(t *testing.T, be *backend.Backend) {
		before := len(backend.MachineDependent())
		compile(t, be, func(x []*Node) []*Node {
			wide := ConvertDType(x[0], dtypes.Float64)
			return []*Node{Sin(x[0]), ConvertDType(Einsum("ij,jk->ik", wide, wide), dtypes.Float32)}
		}, randomTensor(1, 8, 8))

		if found := backend.MachineDependent()[before:]; !slices.Equal(found, []string{"dot", "sinf"}) {
			t.Errorf("found %q, want dot and sinf", found)
		}
	})
}

// A program runs on the thread that calls it, and so uses that thread's processor time.
func TestProgramsRunOnTheCallersThread_XLA(t *testing.T) {
	backendtest.XLA(t)
	be, err := backend.Open(t.Context(), backend.Options{Name: backend.CPU, Threads: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(be.Close)

	run := compile(t, be, func(x []*Node) []*Node { return []*Node{Tanh(Slice(Einsum("ij,jk->ik", x[0], x[0]), AxisRange(0, 8)))} },
		randomTensor(1, 512, 512))

	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	thread := processorTime(unix.CLOCK_THREAD_CPUTIME_ID)
	process := processorTime(unix.CLOCK_PROCESS_CPUTIME_ID)
	for range 10 {
		run()
	}
	thread = processorTime(unix.CLOCK_THREAD_CPUTIME_ID) - thread
	process = processorTime(unix.CLOCK_PROCESS_CPUTIME_ID) - process

	if share := thread / process; share < 0.4 {
		t.Errorf("the calling thread did %.0f %% of the work, want nearly all: see runOnCaller", 100*share)
	}
}

func processorTime(clock int32) float64 {
	var now unix.Timespec
	_ = unix.ClockGettime(clock, &now)
	return float64(now.Nano())
}
