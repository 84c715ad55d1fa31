package linear

import (
	"math"
	"slices"
)

// fewWeights is the number of weights that can be fitted to convergence in about a second.
const fewWeights = 256

// rough allows only a few iterations. They suffice, because each fit is warm-started from the previous one.
var rough = tolerance{fraction: 1e-3, steps: 2, maxSteps: 20, history: 5}

// chooseQuickly approximates choose. It validates on one fold instead of five, and takes few steps for each strength.
func chooseQuickly(rows Rows, y targets, seed uint64) (choice, error) {
	folds := foldsOf(rows.Len(), foldKey(seed))

	// With fewer rows than columns, whitening costs more time than it saves. A table without dense matrices disables it.
	t := &table{rows: rows, folds: folds}
	if rows.Len() > rows.Width() {
		t = newTable(rows, folds)
	}
	gram := t.gram()

	x, at := t.without(0)
	probe := newFit(x, y.subset(at), rows.Width())

	x, at = t.without(noFold)
	final := newFit(x, y.subset(at), rows.Width())

	// Do not stop early. A strong penalty leaves only the intercepts to learn, and the loss on a single fold may then
	// rise before it falls.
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
