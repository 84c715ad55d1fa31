//go:build cgo && linux && (amd64 || arm64)

package backend_test

import (
	"math"
	"slices"
	"testing"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/nn"
)

// integerSizes are m, n and k: around the edges of pairs, tiles, panels, blocks and chunks, and large enough to be shared by threads.
var integerSizes = [][3]int{{1, 1, 1}, {5, 17, 15}, {7, 64, 384}, {6, 65, 385}, {13, 700, 801}, {250, 130, 70}}

// integerMatmuls returns a·b from both layouts of b.
func integerMatmuls(x []*Node) (all []*Node) {
	cpu := x[0].Graph().Backend().(nn.IntegerKernels)

	for _, transposed := range []bool{false, true} {
		b := x[1]
		if transposed {
			b = Transpose(b, 0, 1)
		}

		packed, err := cpu.PackIntegers(b, transposed)
		if err != nil {
			panic(err)
		}

		y := Einsum("mk,kn->mn", Identity(x[0]), x[1])
		if err := cpu.UseIntegerKernel(y, x[0], packed); err != nil {
			panic(err)
		}
		all = append(all, y)
	}
	return all
}

// definedBlock rounds a block as package kernels defines it.
func definedBlock(x []float32) (q []int64, scale float32) {
	var squares [16]float64
	largest := float32(0x1p-100)
	for i, v := range x {
		squares[i%16] += float64(v) * float64(v)
		largest = max(largest, v, -v)
	}
	for half := 8; half > 0; half /= 2 {
		for j := range half {
			squares[j] += squares[j+half]
		}
	}

	scale = max(float32(math.Sqrt(squares[0])/46000), largest/math.MaxInt16)
	for _, v := range x {
		q = append(q, int64(math.RoundToEven(float64(v)*float64(1/scale))))
	}
	return q, scale
}

// definedIntegerMatmul multiplies a [m, k] and b [k, n] with sums that cannot overflow.
func definedIntegerMatmul(a, b tensor, m, n, k int) (c []float32) {
	blocks := (k + 383) / 384
	depth := ((k+blocks-1)/blocks + 15) / 16 * 16

	c = make([]float32, m*n)
	for from := 0; from < k; from += depth {
		to := min(k, from+depth)
		rows := make([][]int64, m)
		scales := make([]float32, m)
		for i := range rows {
			rows[i], scales[i] = definedBlock(a.values[i*k+from : i*k+to])
		}

		for j := range n {
			var values []float32
			for l := from; l < to; l++ {
				values = append(values, b.values[l*n+j])
			}
			column, scale := definedBlock(values)

			for i, row := range rows {
				var sum int64
				for l := range row {
					sum += row[l] * column[l]
				}
				c[i*n+j] = float32(math.FMA(float64(float32(sum)), float64(scales[i]*scale), float64(c[i*n+j])))
			}
		}
	}
	return c
}

func TestIntegerMatmulsAreAsDefined_XLA(t *testing.T) {
	backendtest.EachCPU(t, "", func(t *testing.T, be *backend.Backend) {
		for _, size := range integerSizes {
			m, n, k := size[0], size[1], size[2]
			a, b := randomTensor(1, m, k), randomTensor(2, k, n)

			want := definedIntegerMatmul(a, b, m, n, k)
			for layout, got := range compile(t, be, integerMatmuls, a, b)() {
				if !slices.Equal(got, want) {
					t.Errorf("size %v, layout %d differs from the definition", size, layout)
				}
			}
		}
	})
}

// A vector times itself has the largest sum. Equal values also give the largest error of rounding, if all are rounded up.
func TestIntegerSumsDoNotOverflow_XLA(t *testing.T) {
	const k = 384
	vectors := 3 * k
	a, b := randomTensor(1, vectors, k), randomTensor(2, k, vectors)

	for i := range vectors {
		size := []float32{1, -1e18, 1e-12}[i/k]
		for j := range k {
			var x float32
			if j <= i%k {
				x = size
			}
			a.values[i*k+j], b.values[j*vectors+i] = x, x
		}
	}

	backendtest.EachCPU(t, "", func(t *testing.T, be *backend.Backend) {
		got := compile(t, be, func(x []*Node) []*Node { return integerMatmuls(x)[:1] }, a, b)()[0]

		for i := range vectors {
			want := float64(a.values[i*k]) * float64(a.values[i*k]) * float64(1+i%k)
			if want < math.MaxFloat32/2 && !(math.Abs(float64(got[i*vectors+i])/want-1) < 1e-3) {
				t.Fatalf("%d values of %v: the sum of squares is %v, want %v", 1+i%k, a.values[i*k], got[i*vectors+i], want)
			}
		}
	})
}

func TestIntegerMatmulsPassOnWhatIsNotFinite_XLA(t *testing.T) {
	const m, n, k = 4, 5, 500
	a, b := randomTensor(1, m, k), randomTensor(2, k, n)
	a.values[0*k+3] = float32(math.NaN())
	a.values[1*k+499] = float32(math.Inf(-1))
	b.values[7*n+4] = float32(math.NaN())

	// A factor of zero must not hide them.
	clear(a.values[2*k : 3*k])
	for l := range k {
		b.values[l*n] = 0
	}

	backendtest.EachCPU(t, "", func(t *testing.T, be *backend.Backend) {
		for i, x := range compile(t, be, integerMatmuls, a, b)()[0] {
			isFinite := x-x == 0
			if want := i/n > 1 && i%n < 4; isFinite != want {
				t.Errorf("row %d, column %d is %v", i/n, i%n, x)
			}
		}
	})
}
