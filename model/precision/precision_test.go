package precision_test

import (
	"encoding/json"
	"fmt"
	"math"
	"os"
	"slices"
	"testing"

	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes/bfloat16"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/job/rng"
	"carillon/model/precision"
	"carillon/nn"
)

func must[T any](x T, err error) T {
	if err != nil {
		panic(err)
	}
	return x
}

func normal(n int) []float32 {
	x := make([]float32, n)
	nn.Normal(1)(rng.Key{1, 2}, x)
	return x
}

// decoder returns the function that expands x, stored in a format, on a backend.
func decoder(be *backend.Backend, f precision.Format, x []float32, dims ...int) func() compute.Buffer {
	var stored []compute.Buffer
	for i, flat := range f.Encode(x) {
		stored = append(stored, must(be.Compute().BufferFromFlatData(0, flat, f.Shapes(dims)[i])))
	}

	programs := backend.NewPrograms(be.Compute())
	return func() compute.Buffer {
		return must(programs.Run("decode", stored, func(_ *Graph, in []*Node) []*Node { return []*Node{f.Decode(in, dims)} }))[0]
	}
}

// The tensor has a block of zeros, one of nearly denormal numbers, one of huge ones, and a short one.
func TestAProgramExpandsToTheHostsNumbers_XLA(t *testing.T) {
	test := func(t *testing.T, be *backend.Backend) {
		for _, f := range []precision.Format{precision.BFloat16, precision.Float16, precision.Int8, precision.NF4} {
			x := normal(7 * 43)
			got := make([]float32, 7*43)
			for i := range 64 {
				x[i] = 0
				x[64+i] *= 1e-35
				x[128+i] *= 1e37
			}

			err := decoder(be, f, x, 7, 43)().ToFlatData(got)
			f.Round(x)
			if err != nil || !slices.Equal(got, x) {
				t.Errorf("%T: %v\n%v, want\n%v", f, err, got, x)
			}
		}
	}

	backendtest.Each(t, test)
	t.Run(backend.FakeGPU, func(t *testing.T) { test(t, backendtest.FakeGPU(t, 0)) }) // XLA without the CPU's kernel
}

func TestNF4IsThatOfBitsAndBytes(t *testing.T) {
	var reference struct{ X, Rounded []float32 }
	err := json.Unmarshal(must(os.ReadFile("testdata/nf4.json")), &reference)
	precision.NF4.Round(reference.X)
	if err != nil || len(reference.X) == 0 || !slices.Equal(reference.X, reference.Rounded) {
		t.Errorf("%v\n%v, want\n%v", err, reference.X, reference.Rounded)
	}
}

func TestErrorsAndSizes(t *testing.T) {
	for bits, want := range map[int]float64{8: 0.006, 4: 0.092} { // the root mean square
		f := precision.Quantized(bits)
		x := normal(1 << 14)
		rounded := normal(1 << 14)
		sum := 0.0
		f.Round(rounded)
		for i := range x {
			sum += math.Pow(float64(x[i]-rounded[i]), 2)
		}

		off := math.Sqrt(sum / float64(len(x)))
		size := precision.Bytes(f, []int{128, 128})
		if math.Abs(off/want-1) > 0.1 || size != int64(2*bits+1)<<10 {
			t.Errorf("%d bits: error %.4f, want about %v; %d bytes", bits, off, want, size)
		}
	}
}

func BenchmarkDecode(b *testing.B) {
	const out, in = 1536, 576
	for _, bits := range []int{8, 4} {
		b.Run(fmt.Sprint(bits), func(b *testing.B) {
			decode := decoder(backendtest.XLA(b), precision.Quantized(bits), normal(out*in), out, in)
			_ = decode().Finalize()
			for b.Loop() {
				_ = decode().Finalize()
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/(out*in), "ns/number")
		})
	}
}

func BenchmarkToBFloat16(b *testing.B) {
	x := make([]float32, 1<<25)
	for i := range x {
		x[i] = 1.37 * float32(i)
	}

	half := make([]bfloat16.BFloat16, len(x))
	for b.Loop() {
		precision.ToBFloat16(half, x)
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*len(x)), "ns/parameter")
}
