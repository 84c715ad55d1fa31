package nn

import (
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	"github.com/gomlx/gomlx/core/autodiff"
	. "github.com/gomlx/gomlx/core/graph"
	"github.com/gomlx/gomlx/core/tensors"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/job/layout"
	"carillon/job/rng"
)

type noMethod struct{}

func (noMethod) Trains(string) (string, bool) { return "", false }

// The graph's masks equal the host's, element by element, at every site.
func TestDropoutMaskEqualsTheHosts_XLA(t *testing.T) {
	const rate, size = 0.3, 3 * 70000 // The indices need more than 16 bits.
	backendtest.Each(t, func(t *testing.T, be *backend.Backend) {
		exec := MustNewExec(be.Compute(), func(key *Node) []*Node {
			p := NewParams(key.Graph(), noMethod{}, nil, key)
			x := Ones(key.Graph(), shapes.Make(dtypes.Float32, 3, size/3))
			return []*Node{p.Dropout(x, rate), p.Dropout(x, rate)}
		})

		key := rng.NewKey(9, rng.ForDropout, 4, 5)
		out, err := exec.Call([]uint32{key[0], key[1], 1})
		if err != nil {
			t.Fatal(err)
		}
		for site, x := range out {
			checkMask(t, key, site, rate, tensors.MustCopyFlatData[float32](x))
		}

		off, err := exec.Call([]uint32{key[0], key[1], 0})
		if err != nil {
			t.Fatal(err)
		}
		if x := tensors.MustCopyFlatData[float32](off[0]); slices.Min(x) != 1 || slices.Max(x) != 1 {
			t.Error("dropout that is off changes its input")
		}
	})
}

func checkMask(t *testing.T, key rng.Key, site int, rate float64, got []float32) {
	t.Helper()
	kept := 0
	for i, x := range got {
		want := float32(0)
		if key.Uint32(uint64(site)<<32|uint64(i)) >= uint32(math.Round(rate*(1<<32))) {
			want = float32(1 / (1 - rate))
			kept++
		}
		if math.Abs(float64(x-want)) > 1e-6 {
			t.Fatalf("site %d, element %d is %v, want %v", site, i, x, want)
		}
	}

	if share := float64(kept) / float64(len(got)); math.Abs(share-(1-rate)) > 0.01 {
		t.Errorf("site %d keeps %v of all, want %v", site, share, 1-rate)
	}
}

// NEFTune's noise equals the host's, element by element. Its width depends on the number
// of tokens in each text.
func TestNoiseEqualsTheHosts_XLA(t *testing.T) {
	const (
		length = 6
		d      = 8
		alpha  = 5.0
	)
	shape := layout.Shape{Rows: 2, Size: layout.Size{Tokens: length}, Texts: 2}
	pass := shape.Pass([]layout.Text{textOf(1, 4, 0)}, []layout.Text{textOf(1, 2, 0), textOf(2, 4, 0)})
	lengths := []int{3, 3, 3, 3, 1, 1, 1, 1, 3, 3, 3, 3} // without the one virtual token

	backendtest.Each(t, func(t *testing.T, be *backend.Backend) {
		exec := MustNewExec(be.Compute(), func(key *Node) *Node {
			s := sequenceOf(key.Graph(), pass)
			s.X = Ones(key.Graph(), shapes.Make(dtypes.Float32, shape.Rows, length, d))

			p := NewParams(key.Graph(), noMethod{}, nil, key)
			p.Dropout(s.X, 0.5) // An earlier dropout must not change the noise.
			return p.Noise(s, alpha, 1)
		})

		key := rng.NewKey(9, rng.ForDropout, 4, 5)
		for on := range uint32(2) {
			out, err := exec.Call([]uint32{key[0], key[1], on})
			if err != nil {
				t.Fatal(err)
			}

			for i, got := range tensors.MustCopyFlatData[float32](out[0]) {
				width := alpha / math.Sqrt(float64(d*lengths[i/d]))
				want := 1 + float64(on)*width*(2*float64(key.Uniform(noiseSite<<32|uint64(i)))-1)
				if math.Abs(float64(got)-want) > 1e-6 {
					t.Fatalf("on %d: element %d is %v, want %v", on, i, got, want)
				}
			}
		}
	})
}

// Gradients written by hand equal central differences.
func TestHandWrittenGradientsAreDerivatives(t *testing.T) {
	// weigh reduces x to a scalar, with a different weight for each element.
	weigh := func(x *Node) *Node {
		return ReduceAllSum(Mul(x, Sin(IotaFull(x.Graph(), x.Shape()))))
	}

	for name, f := range map[string]func(x *Node) *Node{
		"softmax":   func(x *Node) *Node { return weigh(softmax(x)) },
		"normalize": func(x *Node) *Node { return weigh(RMSNormalize(x, 1e-5)) },
		"rotate": func(x *Node) *Node {
			x = Reshape(x, 2, 1, 3, 12)
			angles := Slice(IotaFull(x.Graph(), x.Shape()), AxisRange(), AxisRange(), AxisRange(), AxisRange(0, 6))
			return weigh(Rotate(x, Cos(angles), Sin(angles)))
		},
		"standardize": func(x *Node) *Node { return weigh(Standardize(x, 1e-5)) },
		"split": func(x *Node) *Node {
			q, k, v := SplitQKV(x, 2)
			return Add(weigh(Mul(q, k)), weigh(Mul(k, v)))
		},
		"slots, not all used": func(x *Node) *Node {
			slots := unbind(x)
			return Add(weigh(Mul(slots[0], slots[2])), weigh(slots[0]))
		},
		"split, values only": func(x *Node) *Node {
			_, _, v := SplitQKV(x, 2)
			return weigh(Mul(v, v))
		},
	} {
		t.Run(name, func(t *testing.T) {
			exec := MustNewExec(backendtest.Go(t).Compute(), func(x *Node) []*Node {
				y := f(x)
				return []*Node{y, autodiff.Gradient(y, x)[0]}
			})
			checkDerivative(t, exec, 2*3*12)
		})
	}
}

// checkDerivative compares the gradient of f(x), x [2, 3, 12], along a direction with the
// difference of f's values.
func checkDerivative(t *testing.T, exec *Exec, n int) {
	t.Helper()
	const step = 1e-5
	at := func(shift float64) (float64, []float64) {
		x := make([]float64, n)
		for i := range x {
			x[i] = math.Cos(3*float64(i)) + shift*direction(i)
		}
		out, err := exec.Call(tensors.FromFlatDataAndDimensions(x, 2, 3, 12))
		if err != nil {
			t.Fatal(err)
		}
		return tensors.ToScalar[float64](out[0]), tensors.MustCopyFlatData[float64](out[1])
	}

	_, grad := at(0)
	got := 0.0
	for i, g := range grad {
		got += g * direction(i)
	}

	up, _ := at(step)
	down, _ := at(-step)
	if want := (up - down) / (2 * step); math.Abs(got-want) > 1e-6*max(1, math.Abs(want)) {
		t.Errorf("the gradient along a direction is %v, differences give %v", got, want)
	}
}

func direction(i int) float64 { return math.Sin(float64(7*i + 1)) }

func TestActivationsAreKnownByName(t *testing.T) {
	for name, want := range map[string]float64{"gelu": 0.841345, "gelu_new": 0.841192, "relu": 1, "silu": 0.731059} {
		out, err := CallOnce(backendtest.Go(t).Compute(), func(x *Node) *Node { return Activate(name, x) }, float32(1))
		if err != nil {
			t.Fatal(err)
		}
		if got := tensors.ToScalar[float32](out); math.Abs(float64(got)-want) > 1e-5 {
			t.Errorf("%s(1) is %v, want %v", name, got, want)
		}
	}

	var check ConfigCheck
	check.Activation("hidden_act", "gelu")
	check.Activation("hidden_act", "swash")
	err := check.Err()
	if err == nil || !strings.HasPrefix(err.Error(), `hidden_act: activation "swash" is unknown; expected one of ["gelu" `) {
		t.Errorf("an unknown activation: %v", err)
	}
}

func TestNormalHasItsMeanAndDeviation(t *testing.T) {
	x := make([]float32, 1<<16)
	Normal(0.02)(rng.NewKey(1, rng.ForInit), x)

	sum := 0.0
	squares := 0.0
	for _, v := range x {
		sum += float64(v)
		squares += float64(v) * float64(v)
	}

	n := float64(len(x))
	if mean, std := sum/n, math.Sqrt(squares/n); math.Abs(mean) > 3e-4 || math.Abs(std-0.02) > 3e-4 {
		t.Errorf("mean %v, deviation %v; want 0 and 0.02", mean, std)
	}
}
