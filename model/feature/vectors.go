package feature

import "carillon/model/feature/linear"

// Vectors are the rows that a classifier is fitted to. There is at least one, and all have the same length.
type Vectors [][]float32

var _ linear.Rows = Vectors(nil)

// Len returns the number of rows.
func (r Vectors) Len() int { return len(r) }

// Width returns the length of a row.
func (r Vectors) Width() int { return len(r[0]) }

// Dot returns the dot product of row i and w. It has four partial sums, for speed.
func (r Vectors) Dot(i int, w []float64) float64 {
	var s [4]float64
	j := 0
	for ; j+4 <= len(w); j += 4 {
		x := r[i][j : j+4]
		v := w[j : j+4]
		s[0] += v[0] * float64(x[0])
		s[1] += v[1] * float64(x[1])
		s[2] += v[2] * float64(x[2])
		s[3] += v[3] * float64(x[3])
	}

	for ; j < len(w); j++ {
		s[0] += w[j] * float64(r[i][j])
	}
	return s[0] + s[1] + (s[2] + s[3])
}

// Add adds x times row i to w.
func (r Vectors) Add(i int, x float64, w []float64) {
	for j, v := range r[i][:len(w)] {
		w[j] += x * float64(v)
	}
}
