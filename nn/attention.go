package nn

import (
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"
)

// maskValue is added to attention scores to hide a key. It is finite, so that a row of
// padding, in which every key is hidden, gives finite values, not NaN.
const maskValue = -1e9

// SplitQKV splits the output [B, T, 3·H·hd] of a linear layer that computes queries, keys
// and values at once into q, k and v [B, H, T, hd]. Its gradient is written by hand: the
// autodiff gradient would add three full-size tensors of mostly zeros.
func SplitQKV(qkv *Node, heads int) (q, k, v *Node) {
	d := qkv.Shape().Dim(2) / 3
	forward := func(x *Node) []*Node {
		parts := make([]*Node, 3)
		for i := range parts {
			parts[i] = SplitHeads(Slice(x, AxisRange(), AxisRange(), AxisRange(i*d, (i+1)*d)), heads)
		}
		return parts
	}
	backward := func(_, dy []*Node) *Node {
		return Concatenate([]*Node{MergeHeads(dy[0]), MergeHeads(dy[1]), MergeHeads(dy[2])}, 2)
	}

	parts := customGradient(qkv, forward, backward)
	return parts[0], parts[1], parts[2]
}

// SplitHeads turns [B, T, H·hd] into [B, H, T, hd].
func SplitHeads(x *Node, heads int) *Node {
	b := x.Shape().Dim(0)
	t := x.Shape().Dim(1)
	d := x.Shape().Dim(2)
	return TransposeAllAxes(Reshape(x, b, t, heads, d/heads), 0, 2, 1, 3)
}

// MergeHeads turns [B, H, T, hd] into [B, T, H·hd].
func MergeHeads(x *Node) *Node {
	s := x.Shape()
	return Reshape(TransposeAllAxes(x, 0, 2, 1, 3), s.Dim(0), s.Dim(2), s.Dim(1)*s.Dim(3))
}

// distancesBetween returns the key's position minus the query's, int32 [B, Q, prefixLen+T]. The first prefixLen keys come from prefix
// tuning, and precede each text.
func distancesBetween(queries, keys Sequence, prefixLen int) *Node {
	positions := keys.Depths
	if prefixLen > 0 {
		prefix := AddScalar(indices(positions.Graph(), 1, positions.Shape().Dim(0), prefixLen), int32(-prefixLen))
		positions = Concatenate([]*Node{prefix, positions}, 1)
	}
	return Sub(ExpandDims(positions, 1), ExpandDims(queries.Depths, -1))
}

// hideFar returns the bias [B, 1, t, n] that hides the keys outside the sliding window, for distances [B, t, n] (Jiang et al., 2023,
// https://arxiv.org/abs/2310.06825).
func (sc Scores) hideFar(distances *Node) *Node {
	return hideUnless(LessThan(Abs(distances), integer(distances.Graph(), sc.Window)), 0)
}

// hideUnless converts the boolean mask visible [B, T, n] into an attention bias [B, 1, T, prefixLen+n]: 0 for true,
// and maskValue for false. It prepends prefixLen keys that are always visible.
func hideUnless(visible *Node, prefixLen int) *Node {
	g := visible.Graph()
	dims := visible.Shape().Dimensions
	bias := Where(visible, Scalar(g, dtypes.Float32, 0), Scalar(g, dtypes.Float32, maskValue))
	if prefixLen > 0 {
		bias = Concatenate([]*Node{Zeros(g, shapes.Make(dtypes.Float32, dims[0], dims[1], prefixLen)), bias}, 2)
	}
	return ExpandDims(bias, 1)
}

// hideOtherTexts returns the bias [B, 1, Q or 1, prefixLen+T] with which each query sees only its own text, and the prefix.
func hideOtherTexts(queries, keys Sequence, prefixLen int) *Node {
	if keys.isPacked() {
		return hideUnless(Equal(ExpandDims(queries.Mask, -1), ExpandDims(keys.Mask, 1)), prefixLen)
	}
	return PadZeros(hidePadding(keys.Mask), 3, prefixLen, 0)
}

// hidePadding returns the bias [B, 1, 1, T] that hides the keys whose mask (int32 [B, T]) is 0.
func hidePadding(mask *Node) *Node {
	return hideUnless(ExpandDims(GreaterThan(mask, ZerosLike(mask)), 1), 0)
}

// Scores holds the options for computing attention scores.
type Scores struct {
	Scale  float64 // the factor of q·kᵀ
	Cap    float64 // limit for soft capping, which applies before the mask; 0: none
	Window int     // a token attends only to keys at a distance below Window; 0: no window
	Causal bool    // whether a token attends only to itself and to earlier tokens

	// Bias returns a relative position bias [B, H, t, n] for distances [B, t, n], as RelativeBias.Of does. It may be nil.
	Bias func(distances *Node) *Node
}

// attention returns softmax(scale·q·kᵀ + bias)·v [B, H, T, hd] for q [B, H, T, hd], k and
// v [B, KV, S, hd] and bias [B or 1, H or 1, T or 1, S] (Vaswani et al., 2017,
// https://arxiv.org/abs/1706.03762). With fewer key heads than query heads, H/KV
// neighbouring query heads share one (grouped-query attention: Ainslie et al., 2023,
// https://arxiv.org/abs/2305.13245). The query heads of a group are multiplied with their shared key head in a
// single matmul, so the keys and values need not be repeated.
func (sc Scores) attention(q, k, v, bias *Node) *Node {
	kv := k.Shape().Dim(1)
	if kv == q.Shape().Dim(1) {
		return sc.attend(MulScalar(q, sc.Scale), k, v, bias, "t")
	}

	// Reshape the bias to match the grouped queries, instead of reshaping the scores to match the bias. With a
	// reshape between the matmul and the addition, XLA would store a copy of the bias for every head.
	y := sc.attend(groupHeads(MulScalar(q, sc.Scale), kv), k, v, groupHeads(bias, kv), "gt")
	return Reshape(y, q.Shape().Dimensions...)
}

// attend computes attention for queries that are already scaled. rows holds the einsum letters of q's middle axes:
// "t" for q [B, H, T, hd], or "gt" for grouped queries [B, KV, H/KV, T, hd].
func (sc Scores) attend(q, k, v, bias *Node, rows string) *Node {
	queryAxes := "bh" + rows + "d"
	scoreAxes := "bh" + rows + "s"

	scores := softCap(einsum(q, k, queryAxes, "bhsd", scoreAxes), sc.Cap)
	weights := softmax(Add(scores, bias))
	return einsum(weights, v, scoreAxes, "bhsd", queryAxes)
}

// groupHeads turns x [B, H, T, n] into [B, KV, H/KV, T, n], and x [B, 1, T, n] into [B, 1, 1, T, n].
func groupHeads(x *Node, kv int) *Node {
	s := x.Shape()
	return Reshape(x, s.Dim(0), min(kv, s.Dim(1)), -1, s.Dim(2), s.Dim(3))
}

// softmax normalizes over the last axis. GoMLX's Softmax is not used, because in training the Go backend would
// compute both its fused and its decomposed form.
func softmax(x *Node) *Node {
	forward := func(x *Node) []*Node {
		e := Exp(Sub(x, StopGradient(ReduceAndKeep(x, ReduceMax, -1))))
		return []*Node{Div(e, ReduceAndKeep(e, ReduceSum, -1))}
	}
	backward := func(y, dy []*Node) *Node { return softmaxGradient(y[0], dy[0]) }
	return customGradient(x, forward, backward)[0]
}

func softmaxGradient(y, dy *Node) *Node {
	return Mul(y, Sub(dy, ReduceAndKeep(Mul(y, dy), ReduceSum, -1)))
}
