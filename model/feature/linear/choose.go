package linear

import (
	"fmt"
	"math"
)

// strengths are the values of C that are tried. As in scikit-learn, C is the inverse strength of the L2 penalty.
var strengths = []float64{0.001, 0.01, 0.1, 1, 10, 100, 1000}

// Search says how C is chosen.
type Search struct {
	Seed uint64 // seed for assigning rows to folds

	// Quick trades accuracy for speed if the model has many weights. The search then validates on one fold instead of
	// five, and stops each fit after a few iterations.
	Quick bool
}

// Choose fits a logistic regression to all rows. Like scikit-learn's LogisticRegression, it minimises
// C*sum(negative log-likelihood) + ‖w‖²/2, where w excludes the intercepts. labels holds a class in [0, n) for each row.
//
// It tries increasing values of C, and picks the one with the smallest loss in five-fold cross-validation. (Accuracy
// would not penalize underconfident probabilities.) The search stops after two consecutive values that are worse than
// the best. Choose returns the model, its C, and the cross-validation loss as a weighted mean in nats per row.
func Choose(rows Rows, labels []int, n int, weights Weights, search Search) (m *Model, c, loss float64, err error) {
	if err := check(rows, labels, n); err != nil {
		return nil, 0, 0, err
	}

	best, err := choose(rows, classes{labels: labels, n: n, weights: weights}, search)
	if err != nil {
		return nil, 0, 0, err
	}
	return modelOf(best.w, rows.Width(), n), best.c, best.loss / weights.total(labels...), nil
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
	best, err := choose(rows, labelSets{sets: sets, n: n}, search)
	if err != nil {
		return nil, 0, 0, err
	}
	return modelOf(best.w, rows.Width(), n).W, best.c, best.loss / float64(n*len(sets)), nil
}

// ChooseRidge fits a ridge regression (Hoerl and Kennard, 1970) to all rows, with the C
// that has the smallest mean squared error in five-fold cross-validation, and returns that
// error too. w holds one weight per column, followed by the intercept.
// The fit minimises C*sum(error²) + ‖w‖²/2, where the penalty excludes the intercept.
func ChooseRidge(rows Rows, targets []float64, search Search) (w []float64, c, squared float64, err error) {
	if rows.Len() != len(targets) {
		return nil, 0, 0, fmt.Errorf("%d rows with %d targets; expected one for each row", rows.Len(), len(targets))
	}
	for i, y := range targets {
		if math.IsNaN(y) || math.IsInf(y, 0) {
			return nil, 0, 0, fmt.Errorf("target %d is %v; expected a finite number", i, y)
		}
	}

	best, err := choose(rows, numbers(targets), search)
	if err != nil {
		return nil, 0, 0, err
	}
	return best.w, best.c, best.loss / float64(len(targets)), nil
}

// choice is the result of a search for C.
type choice struct {
	w    []float64 // the weights that were fitted to all rows, [outputs, width+1]
	c    float64
	loss float64 // the validation loss, summed over the rows
}

// patience is the number of consecutive values of C with a worse loss after which choose stops searching.
const patience = 2

// choose finds the C with the smallest loss in cross-validation, and fits all rows with it.
func choose(rows Rows, y targets, search Search) (choice, error) {
	if rows.Len() < Folds {
		return choice{}, fmt.Errorf("%d rows; expected at least %d for cross-validation", rows.Len(), Folds)
	}
	if search.Quick && y.outputs()*rows.Width() > fewWeights {
		return chooseQuickly(rows, y, search.Seed)
	}

	v := newValidation(rows, y, search.Seed)
	var best choice
	worseInARow := 0
	for k, strength := range strengths {
		loss, err := v.totalLoss(strength)
		if err != nil {
			return choice{}, err
		}

		switch {
		case k == 0 || loss < best.loss:
			best = choice{c: strength, loss: loss}
			worseInARow = 0
		case loss == best.loss:
			worseInARow = 0
		default:
			worseInARow++
		}
		if worseInARow == patience {
			break
		}
	}

	x, at := v.table.without(noFold)
	f := newFit(x, y.subset(at), rows.Width())
	if err := f.solve(best.c, whiten(v.gram, best.c*y.curvature()), finalTolerance); err != nil {
		return choice{}, err
	}

	best.w = f.w
	return best, nil
}
