package linear

import (
	"math"
	"slices"
)

// fewWeights is the number of weights that can be fitted to convergence in about a second.
const fewWeights = 256

// rough stops L-BFGS after a few iterations. They suffice, because each fit starts from the weights of an earlier one.
var rough = tolerance{fraction: 1e-3, steps: 2, maxSteps: 20, history: 5}

// chooseQuickly picks the regularization strength and fits all rows, like choose, but faster and less exactly. It
// validates on one fold instead of five, and runs only a few iterations for each strength.
func chooseQuickly(rows Rows, y targets, seed uint64) (choice, error) {
	folds := foldsOf(rows.Len(), foldKey(seed))

	// Whitening preconditions L-BFGS with the Gram matrix. With fewer rows than columns, that costs more time than it
	// saves. In that case, skip newTable's dense copy of the rows: gram is then nil, which turns whitening off.
	t := &table{rows: rows, folds: folds}
	if rows.Len() > rows.Width() {
		t = newTable(rows, folds)
	}
	gram := t.gram()

	x, at := t.without(0)
	probe := newFit(x, y.subset(at), rows.Width())

	x, at = t.without(noFold)
	final := newFit(x, y.subset(at), rows.Width())

	// Try every strength, even after the loss has got worse. The first penalties are so strong that little but the
	// intercepts is learned, and the loss on a single fold may then rise before it falls.
	best := choice{loss: math.Inf(1)}
	for _, strength := range strengths {
		if err := probe.solve(strength, whiten(gram, strength*y.curvature()), rough); err != nil {
			return choice{}, err
		}

		loss := totalLoss(probe.w, t.fold(0), y.subset(folds[0]))
		if loss < best.loss {
			best = choice{c: strength, loss: loss}
			final.w = slices.Clone(probe.w)
		}
	}

	if err := final.solve(best.c, whiten(gram, best.c*y.curvature()), rough); err != nil {
		return choice{}, err
	}
	best.w = final.w

	// Extrapolate the loss from the validation fold to all rows.
	best.loss = best.loss * float64(rows.Len()) / float64(len(folds[0]))
	return best, nil
}
