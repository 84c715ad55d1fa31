package linear

import (
	"gonum.org/v1/gonum/blas"
	"gonum.org/v1/gonum/blas/blas64"
)

// design is a design matrix X: the rows of a problem, each followed by a 1 for the intercept. It multiplies
// them by weights w [outputs, width+1].
type design interface {
	// scores fills s [rows, outputs] with X·wᵀ.
	scores(w, s []float64)
	// gradient adds dᵀ·X to g [outputs, width+1], for d [rows, outputs].
	gradient(d, g []float64)
}

// sparse is a design matrix whose rows are multiplied one by one, without a copy.
type sparse struct {
	rows Rows
	at   []int // indexes into rows
}

func (x sparse) scores(w, s []float64) {
	n := x.rows.Width()
	outputs := len(w) / (n + 1)
	for r, i := range x.at {
		for k := range outputs {
			v := w[k*(n+1):][:n+1]
			s[r*outputs+k] = x.rows.Dot(i, v[:n]) + v[n]
		}
	}
}

func (x sparse) gradient(d, g []float64) {
	n := x.rows.Width()
	outputs := len(g) / (n + 1)
	for r, i := range x.at {
		for k := range outputs {
			v := g[k*(n+1):][:n+1]
			a := d[r*outputs+k]
			x.rows.Add(i, a, v[:n])
			v[n] += a
		}
	}
}

// dense is a design matrix that consists of several dense matrices, stacked vertically.
type dense []blas64.General

// matrixOf copies the selected rows into a dense matrix, and appends a column of ones for the intercept.
func matrixOf(rows Rows, at []int) blas64.General {
	n := rows.Width() + 1
	x := blas64.General{Rows: len(at), Cols: n, Stride: n, Data: make([]float64, len(at)*n)}
	for r, i := range at {
		row := x.Data[r*n:][:n]
		rows.Add(i, 1, row[:n-1])
		row[n-1] = 1
	}
	return x
}

func (x dense) scores(w, s []float64) {
	for _, m := range x {
		outputs := len(w) / m.Cols
		out := s[:m.Rows*outputs]
		s = s[len(out):]
		if outputs == 1 {
			blas64.Gemv(blas.NoTrans, 1, m, vector(w), 0, vector(out))
			continue
		}
		blas64.Gemm(blas.NoTrans, blas.Trans, 1, m, matrix(w, outputs, m.Cols), 0, matrix(out, m.Rows, outputs))
	}
}

func (x dense) gradient(d, g []float64) {
	for _, m := range x {
		outputs := len(g) / m.Cols
		in := d[:m.Rows*outputs]
		d = d[len(in):]
		if outputs == 1 {
			blas64.Gemv(blas.Trans, 1, m, vector(in), 1, vector(g))
			continue
		}
		blas64.Gemm(blas.Trans, blas.NoTrans, 1, matrix(in, m.Rows, outputs), m, 1, matrix(g, outputs, m.Cols))
	}
}

func vector(x []float64) blas64.Vector {
	return blas64.Vector{N: len(x), Inc: 1, Data: x}
}

func matrix(x []float64, rows, cols int) blas64.General {
	return blas64.General{Rows: rows, Cols: cols, Stride: cols, Data: x}
}
