package feature

import (
	"cmp"
	"context"
	"math"
	"slices"

	"gonum.org/v1/gonum/blas"
	"gonum.org/v1/gonum/blas/blas64"
	"gonum.org/v1/gonum/floats"
	"gonum.org/v1/gonum/optimize"

	"carillon/feature/linear"
	"carillon/job"
)

// strengths are the values of C that are tried for an mlp.
var strengths = []float64{0.01, 0.1, 1, 10}

const (
	validationIterations = 60 // enough to compare two values of C
	finalIterations      = 500
	defaultHidden        = 64
)

// chooseMLP fits a network with one hidden layer,
//
//	y = W₂·tanh(W₁·x + b₁) + b₂,
//
// to C times the negative log-likelihood of the labels, summed, plus half the squared
// weights, as in package linear. Cross-validation chooses C, the smallest of equals. seed
// draws the folds and the initial weights, uniform in ±1/√in.
func chooseMLP(ctx context.Context, rows linear.Rows, labels []int, weights linear.Weights, classes, hidden int, seed uint64) (layers []layer, c, accuracy float64, err error) {
	hidden = cmp.Or(hidden, defaultHidden)
	for _, strength := range strengths {
		share, err := linear.CrossValidate(labels, weights, linear.FoldKey(seed), func(train []int) (func(i int) int, error) {
			if err := ctx.Err(); err != nil {
				return nil, err
			}
			m, err := fitMLP(rows, labels, train, weights, classes, hidden, strength, seed, validationIterations)
			return func(i int) int { return m.predict(i) }, err
		})
		if err != nil {
			return nil, 0, 0, err
		}
		if c == 0 || share > accuracy {
			c, accuracy = strength, share
		}
	}
	all := make([]int, len(labels))
	for i := range all {
		all[i] = i
	}
	m, err := fitMLP(rows, labels, all, weights, classes, hidden, c, seed, finalIterations)
	if err != nil {
		return nil, 0, 0, err
	}
	w1, b1, w2, b2 := m.split(m.x)
	return rounded(layer{m.width, w1, b1}, layer{hidden, w2, b2}), c, accuracy, nil
}

// mlp is a network being fitted to some of the rows.
type mlp struct {
	rows                   linear.Rows
	labels, train          []int
	weights                linear.Weights
	width, hidden, outputs int
	c                      float64
	x                      []float64 // W₁ [hidden, width], b₁, W₂ [outputs, hidden], b₂

	in, h, d []float64 // of a chunk: vectors, hidden layer and its gradient
}

// chunk is how many rows are multiplied at once.
const chunk = 256

// fitMLP fits by L-BFGS. It is no error if the minimum is not quite reached.
func fitMLP(rows linear.Rows, labels, train []int, weights linear.Weights, classes, hidden int, c float64, seed uint64, iterations int) (*mlp, error) {
	m := &mlp{rows: rows, labels: labels, train: train, weights: weights, width: rows.Width(), hidden: hidden, outputs: linear.Outputs(classes), c: c}
	m.x = make([]float64, hidden*(m.width+1)+m.outputs*(hidden+1))
	w1, _, w2, _ := m.split(m.x)
	initUniform(w1, m.width, job.NewRandomKey(seed, job.ForInit, job.HashName("hidden.weight")))
	initUniform(w2, hidden, job.NewRandomKey(seed, job.ForInit, job.HashName("output.weight")))
	m.in = make([]float64, chunk*m.width)
	m.h = make([]float64, chunk*hidden)
	m.d = make([]float64, chunk*hidden)
	result, err := optimize.Minimize(linear.Problem(m.loss), m.x, &optimize.Settings{
		GradientThreshold: 1e-5 * math.Max(1, c*float64(len(train))), MajorIterations: iterations,
		Converger: &optimize.FunctionConverge{Relative: 1e-7, Iterations: 5},
	}, &optimize.LBFGS{})
	if result == nil {
		return nil, err
	}
	m.x = result.X
	return m, nil
}

// initUniform fills w with the initial weights of a layer.
func initUniform(w []float64, in int, key job.RandomKey) {
	for i := range w {
		w[i] = (2*float64(key.Uniform(uint64(i))) - 1) / math.Sqrt(float64(in))
	}
}

// split returns the four tensors in x.
func (m *mlp) split(x []float64) (w1, b1, w2, b2 []float64) {
	n := m.hidden * m.width
	w1, b1, x = x[:n], x[n:n+m.hidden], x[n+m.hidden:]
	return w1, b1, x[:m.outputs*m.hidden], x[m.outputs*m.hidden:]
}

// loss returns the loss at x, and fills grad unless it is nil.
func (m *mlp) loss(x, grad []float64) (sum float64) {
	clear(grad)
	for at := range slices.Chunk(m.train, chunk) {
		sum += m.chunkLoss(at, x, grad)
	}
	w1, _, w2, _ := m.split(x)
	for _, w := range [][]float64{w1, w2} {
		for _, a := range w {
			sum += a * a / 2
		}
	}
	if grad != nil {
		g1, _, g2, _ := m.split(grad)
		floats.Add(g1, w1)
		floats.Add(g2, w2)
	}
	return sum
}

// chunkLoss returns the loss of a few rows, and adds its gradient to grad.
func (m *mlp) chunkLoss(at []int, x, grad []float64) (sum float64) {
	w1, b1, w2, b2 := m.split(x)
	in, h, d := matrix(m.in, len(at), m.width), matrix(m.h, len(at), m.hidden), matrix(m.d, len(at), m.hidden)
	m.forward(at, w1, b1)
	scores := make([]float64, max(2, m.outputs))
	var g1, gb1, g2, gb2 []float64
	if grad != nil {
		g1, gb1, g2, gb2 = m.split(grad)
		clear(d.Data)
	}
	for r, i := range at {
		hidden := h.Data[r*m.hidden:][:m.hidden]
		m.scores(hidden, w2, b2, scores)
		norm, c := floats.LogSumExp(scores), m.c*m.weights.Of(m.labels[i])
		sum += c * (norm - scores[m.labels[i]])
		if grad == nil {
			continue
		}
		for o := range m.outputs {
			k := len(scores) - m.outputs + o
			e := c * math.Exp(scores[k]-norm)
			if k == m.labels[i] {
				e -= c
			}
			gb2[o] += e
			floats.AddScaled(g2[o*m.hidden:][:m.hidden], e, hidden)
			floats.AddScaled(d.Data[r*m.hidden:][:m.hidden], e, w2[o*m.hidden:][:m.hidden])
		}
	}
	if grad != nil {
		for k, v := range h.Data {
			d.Data[k] *= 1 - v*v
			gb1[k%m.hidden] += d.Data[k]
		}
		blas64.Gemm(blas.Trans, blas.NoTrans, 1, d, in, 1, matrix(g1, m.hidden, m.width))
	}
	return sum
}

// forward computes the vectors and the hidden layer of some rows.
func (m *mlp) forward(at []int, w1, b1 []float64) {
	for r, i := range at {
		row := m.in[r*m.width:][:m.width]
		clear(row)
		m.rows.Add(i, 1, row)
		copy(m.h[r*m.hidden:], b1)
	}
	h := matrix(m.h, len(at), m.hidden)
	blas64.Gemm(blas.NoTrans, blas.Trans, 1, matrix(m.in, len(at), m.width), matrix(w1, m.hidden, m.width), 1, h)
	for k, v := range h.Data {
		h.Data[k] = math.Tanh(v)
	}
}

// scores fills s with the score of each class; of two classes the first has 0.
func (m *mlp) scores(hidden, w2, b2, s []float64) {
	s[0] = 0
	for o := range m.outputs {
		s[len(s)-m.outputs+o] = b2[o] + floats.Dot(hidden, w2[o*m.hidden:][:m.hidden])
	}
}

// predict returns the likeliest class of row i, the first of equals.
func (m *mlp) predict(i int) int {
	w1, b1, w2, b2 := m.split(m.x)
	m.forward([]int{i}, w1, b1)
	s := make([]float64, max(2, m.outputs))
	m.scores(m.h[:m.hidden], w2, b2, s)
	return slices.Index(s, slices.Max(s))
}

func matrix(x []float64, rows, cols int) blas64.General {
	return blas64.General{Rows: rows, Cols: cols, Stride: cols, Data: x[:rows*cols]}
}
