package linear

import (
	"math"
	"slices"
	"strings"
	"testing"

	"carillon/job/rng"
)

// denseRows store every number.
type denseRows struct {
	x     []float32 // row by row
	width int
}

// newDense returns rows of width numbers each.
func newDense(x []float32, width int) denseRows { return denseRows{x, width} }

func (d denseRows) Len() int { return len(d.x) / d.width }

func (d denseRows) Width() int { return d.width }

func (d denseRows) Dot(i int, w []float64) (sum float64) {
	for j, x := range d.x[i*d.width:][:d.width] {
		sum += float64(x) * w[j]
	}
	return sum
}

func (d denseRows) Add(i int, x float64, w []float64) {
	for j, v := range d.x[i*d.width:][:d.width] {
		w[j] += x * float64(v)
	}
}

// cloud draws rows around a centre for each class.
func cloud(n, width, classes int, spread float64) (denseRows, []int) {
	key := rng.NewKey(1, rng.ForSplit)
	var x []float32
	var labels []int
	for i := range n {
		label := i % classes
		for j := range width {
			at := 0.0
			if j%classes == label {
				at = 1
			}
			x = append(x, float32(at+spread*(2*float64(key.Uniform(uint64(i*width+j)))-1)))
		}
		labels = append(labels, label)
	}
	return newDense(x, width), labels
}

func TestChooseTellsCloudsApart(t *testing.T) {
	for _, classes := range []int{2, 3, 5} {
		rows, labels := cloud(200, 10, classes, 0.8)
		m, _, _, err := Choose(rows, labels, classes, nil, Search{Seed: 1})
		if err != nil {
			t.Fatal(err)
		}
		if a := m.Accuracy(rows, labels); a < 0.95 {
			t.Errorf("%d classes: accuracy %v", classes, a)
		}

		again, _, _, err := Choose(rows, labels, classes, nil, Search{Seed: 1})
		if err != nil || !slices.EqualFunc(m.W, again.W, slices.Equal[[]float64]) {
			t.Errorf("%d classes: the same rows give other weights (%v)", classes, err)
		}
	}
}

// numbered returns 0 to n-1.
func numbered(n int) []int {
	at := make([]int, n)
	for i := range at {
		at[i] = i
	}
	return at
}

// fitOf returns the problem with all rows.
func fitOf(rows Rows, y targets, c float64) *fit {
	x, _ := newTable(rows, [][]int{numbered(rows.Len())}).without(noFold)
	f := newFit(x, y, rows.Width())
	f.c = c
	return f
}

// At the minimum the gradient is zero.
func TestChooseStopsAtTheMinimum(t *testing.T) {
	for _, n := range []int{2, 4} {
		rows, labels := cloud(120, 8, n, 1.5)
		m, c, _, err := Choose(rows, labels, n, nil, Search{Seed: 1})
		if err != nil {
			t.Fatal(err)
		}

		f := fitOf(rows, classes{labels, n, nil}, c)
		grad := make([]float64, len(f.w))
		f.loss(slices.Concat(m.W...), grad)
		for i, g := range grad {
			if math.Abs(g) > 1e-2 {
				t.Errorf("%d classes: gradient %d is %v", n, i, g)
			}
		}
	}
}

func TestGradientIsThatOfTheLoss(t *testing.T) {
	for _, n := range []int{2, 3} {
		rows, labels := cloud(20, 4, n, 1)
		f := fitOf(rows, classes{labels, n, Weights{0.5, 3, 1, 2, 1}}, 2)
		x := make([]float64, len(f.w))
		for i := range x {
			x[i] = math.Sin(float64(i))
		}

		grad := make([]float64, len(x))
		unused := make([]float64, len(x))
		f.loss(x, grad)

		for i := range x {
			up := slices.Clone(x)
			down := slices.Clone(x)
			up[i] += 1e-6
			down[i] -= 1e-6
			if want := (f.loss(up, unused) - f.loss(down, unused)) / 2e-6; math.Abs(grad[i]-want) > 1e-5*max(1, math.Abs(want)) {
				t.Errorf("%d classes: gradient %d is %v, differences give %v", n, i, grad[i], want)
			}
		}
	}
}

func TestChooseTakesTheStrengthThatGeneralises(t *testing.T) {
	// With few rows and much noise, a weak penalty overfits.
	rows, labels := cloud(200, 40, 2, 4)
	_, c, loss, err := Choose(rows, labels, 2, nil, Search{Seed: 7})
	if err != nil || c >= 1 || loss > 0.4 {
		t.Errorf("C %v with loss %v (%v), want a strong penalty", c, loss, err)
	}
}

func TestEasyClassesGetSureProbabilities(t *testing.T) {
	// The classes are so far apart that every strength separates them.
	rows, labels := cloud(120, 8, 4, 0.05)
	_, c, loss, err := Choose(rows, labels, 4, nil, Search{Seed: 7})
	if err != nil || c < 100 || loss > 0.01 {
		t.Errorf("C %v with loss %v (%v), want a weak penalty", c, loss, err)
	}
}

func TestChooseRefuses(t *testing.T) {
	rows, labels := cloud(10, 4, 2, 1)
	for name, tt := range map[string]struct {
		rows    Rows
		labels  []int
		classes int
		want    string
	}{
		"one class": {rows, labels, 1, "1 classes"},
		"labels":    {rows, labels[:5], 2, "10 rows with 5 labels"},
		"label":     {rows, append(slices.Clone(labels[:9]), 2), 2, "label 2 of row 9"},
		"few rows":  {newDense(make([]float32, 8), 4), []int{0, 1}, 2, "2 rows; expected at least 5"},
	} {
		_, _, _, err := Choose(tt.rows, tt.labels, tt.classes, nil, Search{Seed: 1})
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: error %v, want %q", name, err, tt.want)
		}
	}
}

// Predict returns the likeliest class of row i, the first of equals.
func (m *Model) Predict(rows Rows, i int) int {
	p := m.Scores(rows, i)
	return slices.Index(p, slices.Max(p))
}

// Accuracy returns the fraction of rows whose likeliest class is their label.
func (m *Model) Accuracy(rows Rows, labels []int) float64 {
	right := 0
	for i, label := range labels {
		if m.Predict(rows, i) == label {
			right++
		}
	}
	return float64(right) / float64(len(labels))
}
