package strictmath

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
)

var functions = []struct {
	name      string
	strict    func(float64) float64
	reference func(float64) float64
	low, high float64 // the range of the arguments
	floor     float64 // the error is relative to the result, or to this if it is larger
	hash      string  // holds on every processor; if you must change it, raise IdentityFormat in package job
}{
	{"Exp", Exp, math.Exp, -700, 700, 0, "104a4aa79fc8a83e"},
	{"Log", Log, math.Log, 0, 1e6, 0, "04151012f059225c"},
	{"Tanh", Tanh, math.Tanh, -20, 20, 0, "99a3a9d844dc5b3b"},
	{"Cos", Cos, math.Cos, -1e6, 1e6, 1, "d2c2ac6015235ea5"},
	{"Sin", sin, math.Sin, -1e6, 1e6, 1, "06fc6898377f37cf"},
	{"Pow", ofTen(Pow), ofTen(math.Pow), -30, 30, 0, "0a5e6b4eab597eb9"},
}

func sin(x float64) float64 {
	sin, _ := Sincos(x)
	return sin
}

func ofTen(pow func(x, y float64) float64) func(float64) float64 {
	return func(y float64) float64 { return pow(10, y) }
}

// arguments returns numbers between low and high, of all magnitudes down to a millionth of the range.
func arguments(low, high float64) (all []float64) {
	random := rand.New(rand.NewPCG(1, 2))
	for i := range 100_000 {
		all = append(all, math.Ldexp(math.FMA(random.Float64(), high-low, low), -(i%20)))
	}
	return all
}

func TestResultsAreCloseToThoseOfPackageMath(t *testing.T) {
	for _, f := range functions {
		for _, x := range arguments(f.low, f.high) {
			if got, want := f.strict(x), f.reference(x); !(math.Abs(got-want) <= 2e-15*max(math.Abs(want), f.floor)) {
				t.Fatalf("%s(%v) = %v, want %v", f.name, x, got, want)
			}
		}
	}
}

func TestSpecialCasesAreThoseOfPackageMath(t *testing.T) {
	same := func(a, b float64) bool { return a == b || (math.IsNaN(a) && math.IsNaN(b)) }
	special := []float64{math.NaN(), math.Inf(1), math.Inf(-1), 0}
	for _, f := range functions {
		for _, x := range special {
			if got, want := f.strict(x), f.reference(x); !same(got, want) {
				t.Errorf("%s(%v) = %v, want %v", f.name, x, got, want)
			}
		}
	}

	for _, x := range append(special, 1, -2, 4) {
		for _, y := range append(special, 0.5, -0.5, 3, -3) {
			if got, want := Pow(x, y), math.Pow(x, y); !same(got, want) {
				t.Errorf("Pow(%v, %v) = %v, want %v", x, y, got, want)
			}
		}
	}

	expOK := Exp(-746) == 0 && Exp(-745) != 0 && math.IsInf(Exp(710), 1)
	logOK := Log(1) == 0 && math.IsNaN(Log(-1))
	if !expOK || !logOK || !math.IsNaN(Pow(-2, 0.3)) {
		t.Error("Exp, Log or Pow is wrong at the end of its domain")
	}
}

func TestSameBitsOnAllProcessors(t *testing.T) {
	for _, f := range functions {
		t.Run(f.name, func(t *testing.T) {
			var results []byte
			for _, x := range arguments(f.low, f.high) {
				results = binary.LittleEndian.AppendUint64(results, math.Float64bits(f.strict(x)))
			}
			if got := fmt.Sprintf("%.8x", sha256.Sum256(results)); got != f.hash {
				t.Errorf("hash %s, want %s", got, f.hash)
			}
		})
	}
}
