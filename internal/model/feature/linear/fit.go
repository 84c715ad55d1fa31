package linear

import (
	"fmt"

	"gonum.org/v1/gonum/optimize"
)

// fit is the state of one optimization. It minimises c times the summed loss of the targets, plus half the
// squared weights without the intercepts.
type fit struct {
	x     design
	y     targets
	width int
	w     []float64 // [outputs, width+1]; the last column holds the intercepts

	c    float64
	work []float64 // [rows, outputs]: scores, then the loss's gradient with respect to them
}

func newFit(x design, y targets, width int) *fit {
	n := y.outputs()
	return &fit{
		x:     x,
		y:     y,
		width: width,
		w:     make([]float64, n*(width+1)),
		work:  make([]float64, n*y.len()),
	}
}

// tolerance says when a fit ends: if the loss changes by less than a fraction of itself for a
// number of steps.
type tolerance struct {
	fraction float64
	steps    int
	maxSteps int
	history  int // the steps that L-BFGS remembers; 0: gonum's default
}

var (
	converged = tolerance{fraction: 1e-9, steps: 5, maxSteps: 1000}

	// loose is accurate enough to compare regularization strengths.
	loose = tolerance{fraction: 1e-4, steps: 2, maxSteps: 1000}
)

// solve minimises the loss for c, starting from the current weights.
func (f *fit) solve(c float64, white whitening, end tolerance) error {
	f.c = c
	x := make([]float64, len(f.w))
	white.into(f.w)

	loss := func(z, grad []float64) float64 {
		copy(x, z)
		white.back(x)
		sum := f.loss(x, grad)
		white.gradient(grad)
		return sum
	}

	settings := &optimize.Settings{
		GradientThreshold: 1e-6,
		MajorIterations:   end.maxSteps,
		Converger:         &optimize.FunctionConverge{Relative: end.fraction, Iterations: end.steps},
	}
	result, err := optimize.Minimize(newProblem(loss), f.w, settings, &optimize.LBFGS{Store: end.history})
	if result == nil {
		return fmt.Errorf("fit a linear model: %w", err)
	}

	f.w = result.X
	white.back(f.w)
	return nil
}

// loss returns the loss at w, and fills grad.
func (f *fit) loss(w, grad []float64) float64 {
	f.x.scores(w, f.work)
	n := f.y.outputs()
	sum := 0.0
	for i := range f.y.len() {
		sum += f.y.loss(i, f.work[i*n:][:n])
	}

	for i := range f.work {
		f.work[i] *= f.c
	}
	clear(grad)
	f.x.gradient(f.work, grad)
	return f.c*sum + f.penalty(w, grad)
}

// penalty returns half the squared weights, and adds its gradient to grad.
func (f *fit) penalty(w, grad []float64) (sum float64) {
	for from := 0; from < len(w); from += f.width + 1 {
		for j, a := range w[from:][:f.width] {
			sum += a * a / 2
			grad[from+j] += a
		}
	}
	return sum
}

// totalLoss returns the summed loss of the weights w on the rows x, without the penalty.
func totalLoss(w []float64, x design, y targets) (sum float64) {
	n := y.outputs()
	s := make([]float64, n*y.len())
	x.scores(w, s)
	for i := range y.len() {
		sum += y.loss(i, s[i*n:][:n])
	}
	return sum
}
