package linear

import (
	"fmt"
	"math"
)

// strengths are the values of C that are tried: penalties from strong to weak.
var strengths = []float64{0.001, 0.01, 0.1, 1, 10, 100, 1000}

// Search says how C is chosen.
type Search struct {
	Seed uint64 // seed for assigning rows to folds

	// Quick bounds the work for a model with many weights. The result is then approximate: see chooseQuickly.
	Quick bool
}

// Choose fits a model to all rows. It minimises C times the negative log-likelihood of the
// labels, summed, plus half the squared weights without the intercepts: the loss and the C
// of scikit-learn's LogisticRegression. labels has a class in [0, n) for each row.
//
// C is the value in strengths that has the smallest loss in five-fold cross-validation; the accuracy
// would not penalize underconfident probabilities. That loss is returned too: the weighted mean, in nats per
// row. Choose stops after two strengths in a row that are worse than the best.
func Choose(rows Rows, labels []int, n int, weights Weights, search Search) (m *Model, c, loss float64, err error) {
	if err := check(rows, labels, n); err != nil {
		return nil, 0, 0, err
	}

	w, c, sum, err := choose(rows, classes{labels: labels, n: n, weights: weights}, search)
	if err != nil {
		return nil, 0, 0, err
	}
	return modelOf(w, rows.Width(), n), c, sum / weights.total(labels...), nil
}

// ChooseEach fits a logistic regression for each label, as scikit-learn's OneVsRestClassifier does. sets
// [rows][labels] says which labels a row has. The regressions share the C that has the smallest loss in
// five-fold cross-validation; that loss is returned too, in nats per row and label. For each label, w holds one
// weight per column, followed by the intercept.
func ChooseEach(rows Rows, sets [][]bool, search Search) (w [][]float64, c, loss float64, err error) {
	if rows.Len() != len(sets) || len(sets) == 0 {
		return nil, 0, 0, fmt.Errorf("%d rows with %d sets of labels; expected one for each row, and at least one row",
			rows.Len(), len(sets))
	}

	n := len(sets[0])
	flat, c, sum, err := choose(rows, labelSets{sets: sets, n: n}, search)
	return modelOf(flat, rows.Width(), n).W, c, sum / float64(n*len(sets)), err
}

// ChooseRidge fits a ridge regression (Hoerl and Kennard, 1970) to all rows, with the C
// that has the smallest mean squared error in five-fold cross-validation, and returns that
// error too. w holds one weight per column, followed by the intercept.
// They minimise C times the squared errors, summed, plus half the squared weights.
func ChooseRidge(rows Rows, targets []float64, search Search) (w []float64, c, squared float64, err error) {
	if rows.Len() != len(targets) {
		return nil, 0, 0, fmt.Errorf("%d rows with %d targets; expected one for each row", rows.Len(), len(targets))
	}
	for i, y := range targets {
		if math.IsNaN(y) || math.IsInf(y, 0) {
			return nil, 0, 0, fmt.Errorf("target %d is %v; expected a finite number", i, y)
		}
	}

	w, c, sum, err := choose(rows, numbers(targets), search)
	return w, c, sum / float64(len(targets)), err
}

// choose finds the C with the least summed loss in cross-validation, and fits all rows with it.
func choose(rows Rows, y targets, search Search) (w []float64, c, least float64, err error) {
	if rows.Len() < Folds {
		return nil, 0, 0, fmt.Errorf("%d rows; expected at least %d for cross-validation", rows.Len(), Folds)
	}
	if search.Quick && y.outputs()*rows.Width() > fewWeights {
		return chooseQuickly(rows, y, search.Seed)
	}

	v := newValidation(rows, y, search.Seed)
	best := 0
	worse := 0
	for k, strength := range strengths {
		sum, err := v.totalLoss(strength)
		if err != nil {
			return nil, 0, 0, err
		}

		switch {
		case k == 0 || sum < least:
			best = k
			least = sum
			worse = 0
		case sum == least:
			worse = 0
		default:
			worse++
		}
		if worse == 2 {
			break
		}
	}

	c = strengths[best]
	x, at := v.table.without(noFold)
	f := newFit(x, y.subset(at), rows.Width())
	err = f.solve(c, whiten(v.gram, c*y.curvature()), converged)
	return f.w, c, least, err
}
