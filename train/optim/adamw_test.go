package optim

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"slices"
	"sync"
	"testing"

	"carillon/internal/parallel"
	"carillon/job/rng"
)

// readJSON reads a file of testdata, whose numbers are from PyTorch.
func readJSON(t *testing.T, name string, into any) {
	t.Helper()
	text, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(text, into); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
}

// tensors are the two parameters of the fixtures.
type tensors struct{ W, B []float64 }

func (t tensors) flat() []float32 {
	var out []float32
	for _, x := range slices.Concat(t.W, t.B) {
		out = append(out, float32(x))
	}
	return out
}

func TestAdamWMakesTheStepsOfPyTorch(t *testing.T) {
	var fixtures struct {
		Initial tensors
		Grads   []tensors
		Runs    map[string]struct {
			Options struct {
				LR          float64
				Betas       [2]float64
				Eps         float64
				WeightDecay float64 `json:"weight_decay"`
			}
			Params []tensors
		}
	}
	readJSON(t, "adamw.json", &fixtures)

	for name, run := range fixtures.Runs {
		w := fixtures.Initial.flat()
		o := run.Options
		a := AdamW{o.Betas[0], o.Betas[1], o.Eps, o.WeightDecay, decaying([2]int{0, len(w)})}
		m := make([]float32, len(w))
		v := make([]float32, len(w))

		for step, grad := range fixtures.Grads {
			a.UpdateAll(w, grad.flat(), m, v, uint64(step), o.LR, 1)
			for i, want := range run.Params[step].flat() {
				if off := math.Abs(float64(w[i] - want)); off > 1e-6 {
					t.Errorf("%s, step %d, element %d: %v, want %v", name, step, i, w[i], want)
				}
			}
		}
	}
}

// vectors are parameters, gradient and moments.
type vectors struct{ w, g, m, v []float32 }

func newVectors(n int) vectors {
	return vectors{draws(1, n, 11), draws(2, n, 5), draws(3, n, 7), positive(draws(4, n, 7))}
}

// draws returns n random numbers of all magnitudes up to 2^38. In each run of period numbers, one is zero and one
// is a denormal.
func draws(what uint64, n, period int) []float32 {
	k := rng.NewKey(1, rng.ForFingerprint, what)
	x := make([]float32, n)
	for i := range x {
		x[i] = float32(math.Ldexp(float64(k.Uniform(uint64(i))-0.5), int(k.Uint32(uint64(i))%80)-40))
		switch i % period {
		case 1:
			x[i] = 0
		case 2:
			x[i] = math.SmallestNonzeroFloat32
		}
	}
	return x
}

func positive(x []float32) []float32 {
	for i := range x {
		x[i] = float32(math.Abs(float64(x[i])))
	}
	return x
}

func (s vectors) hash() string {
	h := sha256.New()
	for _, x := range [][]float32{s.w, s.m, s.v} {
		binary.Write(h, binary.LittleEndian, x)
	}
	return hex.EncodeToString(h.Sum(nil))
}

func testAdamW(n int) AdamW {
	return AdamW{0.9, 0.999, 1e-8, 0.01, decaying([2]int{0, n / 7}, [2]int{n / 3, n / 2}, [2]int{n - 5, n})}
}

// The hash was computed on amd64. Other machines, and other levels of GOAMD64, must give
// the same one. They would not if Go fused a product with a sum.
func TestAdamWGivesTheSameBitsOnAllMachines(t *testing.T) {
	const n = 3*parallelSize + 100
	const want = "688f38041d06fb114694ad6cbff04fd929ae88ffb6a263b27363241bf89c998b"
	a := testAdamW(n)
	for name, update := range map[string]func(s vectors, updates uint64){
		"all": func(s vectors, updates uint64) {
			a.UpdateAll(s.w, s.g, s.m, s.v, updates, 1e-3, 0.37)
		},
		"one": func(s vectors, updates uint64) {
			a.Updater(s.w, s.m, s.v, updates, 1e-3, 0.37)(0, s.g[0:n])
		},
		"odd ranges at once": func(s vectors, updates uint64) {
			var wg sync.WaitGroup
			for from := 0; from < n; from += 7919 {
				wg.Go(func() { a.Updater(s.w, s.m, s.v, updates, 1e-3, 0.37)(from, s.g[from:min(n, from+7919)]) })
			}
			wg.Wait()
		},
		"backwards": func(s vectors, updates uint64) {
			for to := n; to > 0; to -= 101 {
				a.Updater(s.w, s.m, s.v, updates, 1e-3, 0.37)(max(0, to-101), s.g[max(0, to-101):to])
			}
		},
	} {
		s := newVectors(n)
		update(s, 0)
		update(s, 1)
		update(s, 1000)
		if got := s.hash(); got != want {
			t.Errorf("%s: %s, want %s", name, got, want)
		}
	}
}

// decaying returns groups with weight decay.
func decaying(ranges ...[2]int) (groups []ParamGroup) {
	for _, r := range ranges {
		groups = append(groups, ParamGroup{From: r[0], To: r[1], Decay: true})
	}
	return groups
}

// Rate changes the learning rate of its group only.
func TestRateOfAGroup(t *testing.T) {
	const n = 10
	start := normal(n)
	update := func(lr float64, groups ...ParamGroup) vectors {
		s := vectors{slices.Clone(start.w), start.g, slices.Clone(start.m), slices.Clone(start.v)}
		a := AdamW{0.9, 0.999, 1e-8, 0.1, groups}
		a.Updater(s.w, s.m, s.v, 3, lr, 1)(0, s.g[0:n])
		return s
	}

	whole := ParamGroup{From: 0, To: n, Decay: true}
	slow := update(1e-3, whole)
	fast := update(16e-3, whole)

	got := update(1e-3, ParamGroup{From: 0, To: 4, Decay: true}, ParamGroup{From: 4, To: n, Decay: true, Rate: 16})
	want := append(slices.Clone(slow.w[:4]), fast.w[4:]...)
	if !slices.Equal(got.w, want) || slices.Equal(slow.w, fast.w) {
		t.Errorf("got %v, want %v", got.w, want)
	}
}

func TestWeightDecayOfGroups(t *testing.T) {
	const n = 10
	a := AdamW{0.9, 0.999, 1e-8, 0.5, decaying([2]int{2, 4}, [2]int{7, 10})}
	for _, cut := range []int{0, 1, 3, 7, 8, 10} {
		w := make([]float32, n)
		zero := make([]float32, n)
		for i := range w {
			w[i] = 1
		}
		m := make([]float32, n)
		v := make([]float32, n)

		a.Updater(w, m, v, 0, 0.5, 1)(0, zero[0:cut])
		a.Updater(w, m, v, 0, 0.5, 1)(cut, zero[cut:n])
		if want := []float32{1, 1, .75, .75, 1, 1, 1, .75, .75, .75}; !slices.Equal(w, want) {
			t.Errorf("cut at %d: %v, want %v", cut, w, want)
		}
	}
}

func TestPowerStopsEarlyWithTheSameResult(t *testing.T) {
	slow := func(x float64, n int) float64 {
		p := 1.0
		for range n {
			p *= x
		}
		return p
	}

	for _, x := range []float64{0, 0.5, 0.9, 0.999, 0.9999} {
		for _, n := range []int{0, 1, 2, 53, 54, 55, 1000, 50_000} {
			if got, want := 1-power(x, uint64(n)), 1-slow(x, n); got != want {
				t.Errorf("1 - %v^%d = %v, want %v", x, n, got, want)
			}
		}
	}
}

func TestNothingToUpdate(t *testing.T) {
	a := testAdamW(100)
	a.UpdateAll(nil, nil, nil, nil, 0, 1, 1)
	if n := meanAndNorm(nil, 1); n != 0 {
		t.Errorf("norm of nothing = %v", n)
	}
}

func ExampleAdamW() {
	a := AdamW{Beta1: 0.9, Beta2: 0.999, Epsilon: 1e-8}
	w := []float32{1, 1}
	g := []float32{2, -0.5}
	m := make([]float32, 2)
	v := make([]float32, 2)

	mean := NewMean(len(g), 1)
	mean.Divide(0, g)
	a.UpdateAll(w, g, m, v, 0, 0.1, ClipFactor(math.Sqrt(mean.Squares()), 1))
	fmt.Println(w)
	// Output: [0.9 1.1]
}

// parallelSize is how many elements are worth a core of their own. It is a multiple of
// block.
const parallelSize = 1 << 15

// UpdateAll makes one update of all elements, on all cores. The bits are the same as with
// Updater.
func (a *AdamW) UpdateAll(w, g, m, v []float32, updates uint64, lr, clip float64) {
	update := a.Updater(w, m, v, updates, lr, clip)
	parallel.Chunks(len(w), parallelSize, func(from, to int) { update(from, g[from:to]) })
}

// An embedding row whose token does not occur again has no gradient, so its moments decay in each step.
func TestMomentsNeverBecomeDenormal(t *testing.T) {
	const size = 11 // Vector instructions update eight elements, and the plain loop the rest.
	a := AdamW{Beta1: 0.9, Beta2: 0.95, Epsilon: 1e-8}
	w, m, v := slices.Repeat([]float32{0.02}, size), make([]float32, size), make([]float32, size)
	a.Updater(w, m, v, 0, 5e-5, 1)(0, slices.Repeat([]float32{-1e-4}, size))

	for step := uint64(1); step <= 2000; step++ {
		a.Updater(w, m, v, step, 5e-5, 1)(0, make([]float32, size))
		for _, x := range slices.Concat(m, v) {
			if math.Float32bits(x) != 0 && math.Abs(float64(x)) < Tiny {
				t.Fatalf("step %d has left a moment of %g", step, x)
			}
		}
	}

	if m[0] != 0 || v[size-1] != 0 {
		t.Errorf("the moments are %g and %g, want 0", m[0], v[size-1])
	}
}
