package nn

import (
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/internal/strictmath"
)

// BidirectionalAttention computes an encoder's self-attention, in which a token also sees later tokens. The result
// and q are [B, H, T, hd], and k and v are [B, KV, T, hd].
func BidirectionalAttention(p Params, s Sequence, q, k, v *Node, sc Scores) *Node {
	t := q.Shape().Dim(2)
	paddingBias := PaddingMask(s, 0)
	spansManyWindows := sc.Window > 1 && t > 6*sc.Window

	switch {
	case spansManyWindows && !s.Packed:
		return sc.banded(s, q, k, v)
	case s.isLong():
		return newBlockwise(s, k, sc, bidirectionalMasking).apply(q, k, v)
	case sc.Window > 0 && t > sc.Window:
		return sc.attention(q, k, v, Add(paddingBias, sc.hideFar(Distances(p, t, t))))
	default:
		return sc.attention(q, k, v, paddingBias)
	}
}

// hideFar returns the bias [1, 1, t, n] that hides the keys outside the sliding window, for distances [1, t, n].
func (sc Scores) hideFar(distances *Node) *Node {
	return hideUnless(LessThan(Abs(distances), Const(distances.Graph(), int32(sc.Window))), 0)
}

// banded computes sliding-window attention for rows that are much longer than the window. Each chunk of queries
// attends to its own chunk of keys and to the two neighbors, so time and memory grow linearly (Beltagy et al., 2020,
// https://arxiv.org/abs/2004.05150).
func (sc Scores) banded(s Sequence, q, k, v *Node) *Node {
	g := q.Graph()
	b := q.Shape().Dim(0)
	t := q.Shape().Dim(2)
	size := sc.Window - 1
	n := (t + size - 1) / size

	// chunks cuts x [B, H, T, hd] into [B·n, H, size, hd]. A shift of -1 or 1 selects each chunk's neighbor instead.
	chunks := func(x *Node, shift int) *Node {
		heads := x.Shape().Dim(1)
		from := (1 + shift) * size
		x = SliceAxis(PadZeros(x, 2, size, (n+1)*size-t), 2, AxisRange(from, from+n*size))
		return Reshape(Transpose(Reshape(x, b, heads, n, size, -1), 1, 2), b*n, heads, size, -1)
	}
	around := func(x *Node) *Node { return Concatenate([]*Node{chunks(x, -1), chunks(x, 0), chunks(x, 1)}, 2) }

	mask := Reshape(around(Reshape(s.Mask, b, 1, t, 1)), b*n, 3*size)
	distances := Sub(AddScalar(indices(g, 2, 1, size, 3*size), int32(-size)), indices(g, 1, 1, size, 3*size))
	q = chunks(q, 0)
	k = around(k)
	v = around(v)
	bias := Add(PaddingMask(Sequence{Mask: mask}, 0), sc.hideFar(distances))
	y := sc.attention(q, k, v, bias)

	heads := y.Shape().Dim(1)
	y = Reshape(Transpose(Reshape(y, b, n, heads, size, -1), 1, 2), b, heads, n*size, -1)
	return SliceAxis(y, 2, AxisRange(0, t))
}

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
