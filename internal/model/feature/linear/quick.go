package linear

import (
	"math"
	"slices"
)

// fewWeights is the number of weights that can be fitted to convergence in about a second.
const fewWeights = 256

// rough is enough for a model's predictions to settle, because each fit starts from the one before.
var rough = tolerance{fraction: 1e-3, steps: 2, maxSteps: 20, history: 5}

// chooseQuickly approximates choose. It validates on one fold instead of five, and takes few steps for each strength.
func chooseQuickly(rows Rows, y targets, seed uint64) (w []float64, c, least float64, err error) {
	folds := foldsOf(rows.Len(), foldKey(seed))

	// With fewer rows than columns, whitening takes longer than the steps that it saves.
	t := &table{rows: rows, folds: folds}
	if rows.Len() > rows.Width() {
		t = newTable(rows, folds)
	}
	gram := t.gram()

	x, at := t.without(0)
	probe := newFit(x, y.subset(at), rows.Width())

	x, at = t.without(noFold)
	final := newFit(x, y.subset(at), rows.Width())

	// All strengths are tried. On one fold the loss may rise before it falls, while only the intercepts are learned.
	least = math.Inf(1)
	for _, strength := range strengths {
		if err := probe.solve(strength, whiten(gram, strength*y.curvature()), rough); err != nil {
			return nil, 0, 0, err
		}

		loss := totalLoss(probe.w, t.fold(0), y.subset(folds[0]))
		if loss < least {
			least = loss
			c = strength
			final.w = slices.Clone(probe.w)
		}
	}

	err = final.solve(c, whiten(gram, c*y.curvature()), rough)
	return final.w, c, least * float64(rows.Len()) / float64(len(folds[0])), err
}
