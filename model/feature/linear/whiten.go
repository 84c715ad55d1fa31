package linear

import (
	"gonum.org/v1/gonum/blas"
	"gonum.org/v1/gonum/blas/blas64"
	"gonum.org/v1/gonum/mat"
)

// whitening is a preconditioner: it changes variables from the weights w to z = Lᵀ·w, after which L-BFGS needs few
// steps. The zero value is the identity.
//
// L is the Cholesky factor of factor*XᵀX + I, an upper bound on the objective's Hessian (Böhning, 1992). X is the design
// matrix, and factor is C times the largest second derivative of a row's loss. I is the Hessian of the L2 penalty,
// with a 0 for the intercept, which is not penalized.
type whitening struct{ l *mat.TriDense }

// whiten returns the whitening for gram = XᵀX. The bound on the Hessian also holds for any subset of X's rows, so all
// folds of a cross-validation can share it. If gram is nil or the factorization fails, whiten returns the identity.
func whiten(gram *mat.SymDense, factor float64) (w whitening) {
	if gram == nil {
		return w
	}

	n := gram.SymmetricDim()
	bound := mat.NewSymDense(n, nil)
	bound.ScaleSym(factor, gram)
	for i := range n - 1 {
		bound.SetSym(i, i, bound.At(i, i)+1)
	}

	var chol mat.Cholesky
	if chol.Factorize(bound) {
		w.l = mat.NewTriDense(n, mat.Lower, nil)
		chol.LTo(w.l)
	}
	return w
}

// fromWeights converts the weights w to the whitened variables z, in place.
func (w whitening) fromWeights(x []float64) {
	w.each(x, func(l blas64.Triangular, v blas64.Vector) { blas64.Trmv(blas.Trans, l, v) })
}

// toWeights converts the whitened variables z to the weights w, in place.
func (w whitening) toWeights(x []float64) {
	w.each(x, func(l blas64.Triangular, v blas64.Vector) { blas64.Trsv(blas.Trans, l, v) })
}

// gradient converts a gradient with respect to w to one with respect to z, in place.
func (w whitening) gradient(x []float64) {
	w.each(x, func(l blas64.Triangular, v blas64.Vector) { blas64.Trsv(blas.NoTrans, l, v) })
}

// each calls fn with L and each row of x, which is [outputs, width+1]. It does nothing if w is the identity.
func (w whitening) each(x []float64, fn func(l blas64.Triangular, v blas64.Vector)) {
	if w.l == nil {
		return
	}

	l := w.l.RawTriangular()
	for ; len(x) > 0; x = x[l.N:] {
		fn(l, blas64.Vector{N: l.N, Inc: 1, Data: x[:l.N]})
	}
}
