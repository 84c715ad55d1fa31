package optim

import (
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// Vector code and plain loop give the same bits for all finite numbers.
func TestVectorsGiveThePlainBits(t *testing.T) {
	if !useAVX {
		t.Skip("this CPU has no AVX")
	}
	defer func() { useAVX = true }()

	number := rapid.Custom(func(t *rapid.T) float32 {
		x := math.Float32frombits(rapid.Uint32().Draw(t, "bits"))
		if math.IsNaN(float64(x)) || math.IsInf(float64(x), 0) {
			return 0
		}
		return x
	})

	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 50).Draw(t, "n")
		draw := func(name string) []float32 { return rapid.SliceOfN(number, n, n).Draw(t, name) }
		start := vectors{draw("w"), draw("g"), draw("m"), positive(draw("v"))}
		a := testAdamW(n)
		u := a.newUpdate(rapid.Uint64Range(0, 100).Draw(t, "updates"), 1e-3, rapid.Float64Range(0, 1).Draw(t, "clip"))
		c := u.forGroup(ParamGroup{Decay: true})
		from := rapid.IntRange(0, n-1).Draw(t, "from")

		var after [2]vectors
		for i := range after {
			useAVX = i == 0
			s := vectors{slices.Clone(start.w), start.g, slices.Clone(start.m), slices.Clone(start.v)}
			c.apply(s.w, s.g, s.m, s.v, from, n)
			after[i] = s
		}

		if after[0].hash() != after[1].hash() {
			t.Errorf("vectors: %v\nplain:   %v", after[0], after[1])
		}
	})
}

// Vector code and plain loop give the same bits for all numbers.
func TestVectorsDivideLikeThePlainLoop(t *testing.T) {
	if !useAVX {
		t.Skip("this CPU has no AVX")
	}
	defer func() { useAVX = true }()

	rapid.Check(t, func(t *rapid.T) {
		bits := rapid.SliceOfN(rapid.Uint32(), 1, 50).Draw(t, "bits")
		d := float64(rapid.Int64Range(1, 1<<25).Draw(t, "tokens"))

		var after [2][]float32
		for i := range after {
			useAVX = i == 0
			for _, b := range bits {
				after[i] = append(after[i], math.Float32frombits(b))
			}
			Divide(after[i], d)
		}

		for i := range bits {
			a, b := after[0][i], after[1][i]
			bothNaN := math.IsNaN(float64(a)) && math.IsNaN(float64(b))
			if math.Float32bits(a) != math.Float32bits(b) && !bothNaN {
				t.Errorf("%x / %v is %x with vectors, %x in the plain loop", bits[i], d, math.Float32bits(a), math.Float32bits(b))
			}
		}
	})
}
