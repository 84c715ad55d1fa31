package linear

import (
	"runtime"
	"slices"

	"golang.org/x/sync/errgroup"
	"gonum.org/v1/gonum/mat"

	"carillon/job/rng"
)

// Folds is the number of folds in a cross-validation.
const Folds = 5

// foldKey returns the key of the random numbers that assign rows to folds.
func foldKey(seed uint64) rng.Key {
	return rng.NewKey(seed, rng.ForSplit, rng.HashName("folds"))
}

// validation is the state of a cross-validation. fits[k] is trained on all rows outside fold k.
type validation struct {
	table *table
	y     targets
	gram  *mat.SymDense
	fits  []*fit
}

func newValidation(rows Rows, y targets, seed uint64) *validation {
	t := newTable(rows, foldsOf(rows.Len(), foldKey(seed)))
	v := &validation{table: t, y: y, gram: t.gram()}
	for fold := range t.folds {
		x, at := t.without(fold)
		v.fits = append(v.fits, newFit(x, y.subset(at), rows.Width()))
	}
	return v
}

// totalLoss refits every fold, and returns the out-of-fold loss, summed over all rows. c is the inverse of the
// regularization strength, as scikit-learn's C. Each fit is warm-started from its weights for the previous c.
func (v *validation) totalLoss(c float64) (sum float64, err error) {
	preconditioner := whiten(v.gram, c*v.y.curvature())

	losses := make([]float64, len(v.fits))
	err = eachFold(len(v.fits), func(fold int) error {
		if err := v.fits[fold].solve(c, preconditioner, searchTolerance); err != nil {
			return err
		}
		losses[fold] = totalLoss(v.fits[fold].w, v.table.fold(fold), v.y.subset(v.table.folds[fold]))
		return nil
	})
	if err != nil {
		return 0, err
	}

	for _, loss := range losses {
		sum += loss
	}
	return sum, nil
}

// foldsOf assigns each row to a random fold, and returns the row indexes of each non-empty fold.
func foldsOf(rows int, key rng.Key) [][]int {
	folds := make([][]int, Folds)
	for i := range rows {
		fold := key.Uint32(uint64(i)) % Folds
		folds[fold] = append(folds[fold], i)
	}
	return slices.DeleteFunc(folds, func(at []int) bool { return len(at) == 0 })
}

// eachFold calls fn for all folds in parallel.
func eachFold(folds int, fn func(fold int) error) error {
	var g errgroup.Group
	g.SetLimit(runtime.GOMAXPROCS(0))
	for fold := range folds {
		g.Go(func() error { return fn(fold) })
	}
	return g.Wait()
}
