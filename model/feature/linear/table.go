package linear

import (
	"gonum.org/v1/gonum/blas"
	"gonum.org/v1/gonum/blas/blas64"
	"gonum.org/v1/gonum/mat"
)

// Fitting is faster on a dense float64 copy of the rows, but that copy is made only within two limits. maxWidth bounds
// the Gram matrix, which has width × width elements, and maxNumbers bounds the copy at 1 GiB.
const (
	maxWidth   = 1024
	maxNumbers = 1 << 27
)

// CopyBytes returns the memory that a fit needs for a dense copy of its rows, or 0 if they are too large to be copied.
func CopyBytes(rows, width int) int64 {
	numbers := rows * (width + 1)
	if width > maxWidth || numbers > maxNumbers {
		return 0
	}
	return 8 * int64(numbers)
}

// table holds all rows, divided into folds.
type table struct {
	rows     Rows
	folds    [][]int // row indexes of each fold
	matrices dense   // one matrix for each fold; nil if the rows are too wide or too many
}

func newTable(rows Rows, folds [][]int) *table {
	t := &table{rows: rows, folds: folds}
	if CopyBytes(rows.Len(), rows.Width()) > 0 {
		for _, at := range folds {
			t.matrices = append(t.matrices, matrixOf(rows, at))
		}
	}
	return t
}

// noFold is the argument of table.without that leaves no fold out.
const noFold = -1

// without returns all rows outside a fold, and their indexes.
func (t *table) without(fold int) (design, []int) {
	var at []int
	var matrices dense
	for k := range t.folds {
		if k == fold {
			continue
		}
		at = append(at, t.folds[k]...)
		if t.matrices != nil {
			matrices = append(matrices, t.matrices[k])
		}
	}

	if t.matrices == nil {
		return sparse{rows: t.rows, at: at}, at
	}
	return matrices, at
}

// fold returns the rows of a fold.
func (t *table) fold(fold int) design {
	if t.matrices == nil {
		return sparse{rows: t.rows, at: t.folds[fold]}
	}
	return t.matrices[fold : fold+1]
}

// gram returns the Gram matrix XᵀX, where X holds all rows and a column of ones. It returns nil if the rows were not
// copied into dense matrices.
func (t *table) gram() *mat.SymDense {
	if t.matrices == nil {
		return nil
	}

	n := t.rows.Width() + 1
	g := blas64.Symmetric{N: n, Stride: n, Uplo: blas.Upper, Data: make([]float64, n*n)}
	for _, m := range t.matrices {
		blas64.Syrk(blas.Trans, 1, m, 1, g)
	}
	return mat.NewSymDense(n, g.Data)
}
