package objectives

import (
	"math"
	"testing"

	"github.com/gomlx/gomlx/core/autodiff"
	. "github.com/gomlx/gomlx/core/graph"
	"github.com/gomlx/gomlx/core/tensors"
	"gonum.org/v1/gonum/floats"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/job/tasks"
	"carillon/nn"
)

func TestEveryTaskHasALoss(t *testing.T) {
	for _, task := range tasks.All() {
		if _, err := Of(task); err != nil && !task.HasGroups() {
			t.Error(err)
		}
	}
}

// Losses of rows and their gradients equal the formulas; rows without a label add nothing
// to either.
func TestLossesOfRows_XLA(t *testing.T) {
	backendtest.Each(t, func(t *testing.T, be *backend.Backend) {
		logits := [][]float32{{1, 2, 3}, {0, 0, 0}, {5, -1, 0.5}}
		target := []int32{2, nn.IgnoreIndex, 1}
		checkRows(t, be, logits, target, func(x, target *Node) *Node { return CrossEntropy(x, target, nil) }, []float64{1, 0, 1}, nll)
		checkRows(t, be, logits, target, func(x, target *Node) *Node { return CrossEntropy(x, target, []float32{3, 0.5, 2}) },
			[]float64{2, 0, 0.5}, nll)

		values := []int32{int32(math.Float32bits(0.25)), nn.IgnoreIndex, int32(math.Float32bits(-3))}
		squared := func(x, target *Node) *Node { return squaredError(Inputs{Outputs: x, Targets: target}) }
		checkRows(t, be, [][]float32{{1}, {9}, {-2}}, values, squared, []float64{1, 0, 1}, square)
	})
}

func TestLabelSmoothing_XLA(t *testing.T) {
	const epsilon = 0.3
	smoothed := func(x, target *Node) *Node {
		return classLoss(Inputs{Outputs: x, Targets: target, LabelSmoothing: Const(x.Graph(), float32(epsilon))})
	}

	// The loss is linear in the target's probabilities.
	mixture := func(x []float32, target int32) (float64, []float64) {
		sum, gradient := nll(x, target)
		sum *= 1 - epsilon
		floats.Scale(1-epsilon, gradient)

		for class := range x {
			loss, derivatives := nll(x, int32(class))
			sum += epsilon / 3 * loss
			floats.AddScaled(gradient, epsilon/3, derivatives)
		}
		return sum, gradient
	}

	backendtest.Each(t, func(t *testing.T, be *backend.Backend) {
		logits := [][]float32{{1, 2, 3}, {0, 1, 0}, {5, -1, 0.5}}
		checkRows(t, be, logits, []int32{2, nn.IgnoreIndex, 1}, smoothed, []float64{1, 0, 1}, mixture)
	})
}

// checkRows compares a loss with the weighted sum of row's values, and its gradient with
// the weighted derivatives.
func checkRows(
	t *testing.T, be *backend.Backend, x [][]float32, target []int32, loss func(x, target *Node) *Node, weights []float64,
	row func(x []float32, target int32) (float64, []float64),
) {
	t.Helper()
	out, err := CallOnceN(be.Compute(), func(x, target *Node) []*Node {
		y := loss(x, target)
		return []*Node{y, autodiff.Gradient(y, x)[0]}
	}, x, target)
	if err != nil {
		t.Fatal(err)
	}

	sum := 0.0
	grad := tensors.MustCopyFlatData[float32](out[1])
	for r, w := range weights {
		value, derivatives := row(x[r], target[r])
		if w > 0 {
			sum += w * value
		}

		for i, d := range derivatives {
			got := float64(grad[r*len(x[r])+i])
			if (w == 0 && got != 0) || (w > 0 && math.Abs(got-w*d) > 1e-5) {
				t.Errorf("gradient of row %d, element %d is %v, want %v", r, i, got, w*d)
			}
		}
	}

	if got := float64(tensors.ToScalar[float32](out[0])); math.Abs(got-sum) > 1e-5 {
		t.Errorf("loss %v, want %v", got, sum)
	}
}

func nll(x []float32, class int32) (value float64, derivatives []float64) {
	sum := 0.0
	for _, v := range x {
		sum += math.Exp(float64(v))
	}

	for i, v := range x {
		p := math.Exp(float64(v)) / sum
		if int32(i) == class {
			value = -math.Log(p)
			p = p - 1
		}
		derivatives = append(derivatives, p)
	}
	return value, derivatives
}

func square(x []float32, target int32) (float64, []float64) {
	d := float64(x[0] - math.Float32frombits(uint32(target)))
	return d * d, []float64{2 * d}
}
