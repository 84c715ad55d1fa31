package nn

import (
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/internal/strictmath"
)

// RelativeBias is a bias on attention scores that depends on the distance between two tokens (Raffel et al., 2020,
// https://arxiv.org/abs/1910.10683, section 2.1).
type RelativeBias struct {
	Buckets, MaxDistance int
	Bidirectional        bool // half of the buckets are for later keys
}

// Of looks up the bias [B, H, t, n] in the learned table [Buckets, H]. distances [B, t, n] holds each key's position
// minus each query's position.
func (r RelativeBias) Of(table, distances *Node) *Node {
	n := distances.Shape().Dim(2)
	rows := make([]int32, 2*n-1) // rows[i] is the bucket of the distance i+1-n
	for i := range rows {
		rows[i] = int32(r.Bucket(i + 1 - n))
	}

	bias := Embedding(table, Embedding(Const(table.Graph(), rows), AddScalar(distances, int32(n-1))))
	return TransposeAllAxes(bias, 0, 3, 1, 2)
}

// Bucket returns the row of the table for a distance (key - query). Each near distance has its own row; farther ones share
// rows, on a logarithmic scale.
func (r RelativeBias) Bucket(distance int) int {
	if !r.Bidirectional {
		return r.bucketAmong(r.Buckets, max(-distance, 0)) // Later keys share the row of the distance 0.
	}

	half := r.Buckets / 2
	if distance > 0 {
		return half + r.bucketAmong(half, distance)
	}
	return r.bucketAmong(half, -distance)
}

// bucketAmong returns the bucket of a distance in one direction, which has the given number of buckets. The distance
// must not be negative.
func (r RelativeBias) bucketAmong(buckets, distance int) int {
	exactBuckets := buckets / 2
	if distance < exactBuckets {
		return distance
	}

	// The margin puts a distance at the border of two buckets into the upper one, however the logarithms round.
	const margin = 1e-9
	fraction := strictmath.Log(float64(distance)/float64(exactBuckets)) / strictmath.Log(float64(r.MaxDistance)/float64(exactBuckets))
	return min(exactBuckets+int(float64(fraction*float64(buckets-exactBuckets))+margin), buckets-1)
}
