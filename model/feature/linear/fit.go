package linear

import (
	"fmt"

	"gonum.org/v1/gonum/optimize"
)

// fit is the state of one optimization. It minimises the objective c*sum(loss) + ‖w‖²/2, where the sum is over the
// rows, and the penalty excludes the intercepts.
type fit struct {
	x     design
	y     targets
	width int
	w     []float64 // [outputs, width+1]; the last column holds the intercepts

	c    float64   // inverse regularization strength
	work []float64 // scratch space [rows, outputs] for the scores, which their gradient then overwrites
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

// tolerance holds the stopping criteria of L-BFGS, and the size of its memory.
type tolerance struct {
	fraction float64 // the smallest relative decrease of the objective that counts as progress
	steps    int     // the number of consecutive iterations without progress that end the fit
	maxSteps int     // the limit on all iterations
	history  int     // the number of past updates that L-BFGS stores; 0 means gonum's default
}

var (
	// finalTolerance is for the final fit.
	finalTolerance = tolerance{fraction: 1e-9, steps: 5, maxSteps: 1000}

	// searchTolerance is accurate enough to compare regularization strengths.
	searchTolerance = tolerance{fraction: 1e-4, steps: 2, maxSteps: 1000}
)

// solve minimises the objective for c with L-BFGS. It starts from f.w, and stores the solution there. white is a
// preconditioner: a linear map from the weights to variables z, in which L-BFGS converges faster.
func (f *fit) solve(c float64, white whitening, tol tolerance) error {
	f.c = c
	white.fromWeights(f.w)

	w := make([]float64, len(f.w))
	loss := func(z, grad []float64) float64 {
		copy(w, z)
		white.toWeights(w)
		sum := f.loss(w, grad)
		white.gradient(grad)
		return sum
	}

	settings := &optimize.Settings{
		GradientThreshold: 1e-6,
		MajorIterations:   tol.maxSteps,
		Converger:         &optimize.FunctionConverge{Relative: tol.fraction, Iterations: tol.steps},
	}

	// Minimize may return both a result and an error, for example if its line search stalls near the minimum. That
	// result is the best point found, so use it.
	result, err := optimize.Minimize(newProblem(loss), f.w, settings, &optimize.LBFGS{Store: tol.history})
	if result == nil {
		return fmt.Errorf("fit a linear model: %w", err)
	}

	f.w = result.X
	white.toWeights(f.w)
	return nil
}

// loss returns the objective c*sum(loss) + ‖w‖²/2 at w, and stores its gradient in grad.
func (f *fit) loss(w, grad []float64) float64 {
	f.x.scores(w, f.work)
	n := f.y.outputs()
	sum := 0.0
	for i := range f.y.len() {
		sum += f.y.loss(i, f.work[i*n:][:n])
	}

	// f.y.loss has replaced the scores in f.work with their gradient. Propagate that gradient back to the weights.
	for i := range f.work {
		f.work[i] *= f.c
	}
	clear(grad)
	f.x.gradient(f.work, grad)
	return f.c*sum + f.penalty(w, grad)
}

// penalty returns ‖w‖²/2, excluding the intercepts, and adds its gradient to grad.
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
