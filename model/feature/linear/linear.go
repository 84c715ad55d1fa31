// Package linear fits linear models with an L2 penalty to convergence: multinomial
// logistic regression and ridge regression.
//
// The loss is convex and every step uses all rows, so L-BFGS finds the minimum. Equal
// inputs give equal results: no order is random, and no sum depends on the number of
// threads. Cross-validation chooses the strength of the penalty.
//
// Degenerate input is an error: too few rows, one class, a label out of range. It is
// not an error if the minimum is not quite reached.
package linear

import (
	"fmt"
	"slices"

	"gonum.org/v1/gonum/optimize"
)

// Rows are the inputs, one row of Width numbers each; they may be sparse.
type Rows interface {
	Len() int
	Width() int
	// Dot returns the dot product of row i and w, which has Width numbers.
	Dot(i int, w []float64) float64
	// Add adds x times row i to w.
	Add(i int, x float64, w []float64)
}

// Model is a fitted classifier.
type Model struct {
	Classes int
	// W holds a row for each class: Width weights, then the intercept. A binary model has only the second class's row.
	W [][]float64
}

// modelOf splits weights [outputs, width+1] into a model of n classes.
func modelOf(w []float64, width, n int) *Model {
	return &Model{Classes: n, W: slices.Collect(slices.Chunk(w, width+1))}
}

// newProblem wraps a function that computes the loss and its gradient together. gonum asks for the two separately,
// so the results for the latest x are cached.
func newProblem(loss func(x, grad []float64) float64) optimize.Problem {
	var cachedX, cachedGrad []float64
	var cachedLoss float64
	updateCache := func(x []float64) {
		if !slices.Equal(cachedX, x) {
			cachedGrad = slices.Grow(cachedGrad[:0], len(x))[:len(x)]
			cachedLoss = loss(x, cachedGrad)
			cachedX = append(cachedX[:0], x...)
		}
	}

	return optimize.Problem{
		Func: func(x []float64) float64 {
			updateCache(x)
			return cachedLoss
		},
		Grad: func(grad, x []float64) {
			updateCache(x)
			copy(grad, cachedGrad)
		},
	}
}

func check(rows Rows, labels []int, classes int) error {
	switch {
	case rows.Len() == 0 || rows.Len() != len(labels):
		return fmt.Errorf("%d rows with %d labels; expected one for each row, and at least one row", rows.Len(), len(labels))
	case classes < 2:
		return fmt.Errorf("%d classes; expected two or more", classes)
	}

	for i, label := range labels {
		if label < 0 || label >= classes {
			return fmt.Errorf("label %d of row %d; expected 0 to %d", label, i, classes-1)
		}
	}
	return nil
}

// Outputs returns the number of weight vectors: two classes need only one.
func Outputs(classes int) int {
	if classes == 2 {
		return 1
	}
	return classes
}

// Scores returns the logit of each class for row i.
func (m *Model) Scores(rows Rows, i int) []float64 {
	// With two classes, the first one has no weights and keeps the score 0.
	logits := make([]float64, m.Classes)
	firstWithWeights := m.Classes - len(m.W)

	for k, w := range m.W {
		width := len(w) - 1
		logits[firstWithWeights+k] = rows.Dot(i, w[:width]) + w[width]
	}
	return logits
}
