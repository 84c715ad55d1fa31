package nn

import . "github.com/gomlx/gomlx/core/graph"

// banded computes sliding-window attention for rows of one text that are much longer than the window. Each chunk of queries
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
	bias := Add(hidePadding(mask), sc.hideFar(distances))
	y := sc.attention(q, k, v, bias)

	heads := y.Shape().Dim(1)
	y = Reshape(Transpose(Reshape(y, b, n, heads, size, -1), 1, 2), b, heads, n*size, -1)
	return SliceAxis(y, 2, AxisRange(0, t))
}
