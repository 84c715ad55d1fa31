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

// Distances returns the key position minus the query position, int32 [B or 1, t, n], for t new tokens and n keys.
// The last keys are those of the new tokens. A distance is 0 for a token's own key, and negative for earlier keys.
func Distances(p Params, t, n int) *Node {
	if c := p.b.cache; c.stepping() {
		// In a generation step the keys come from the KV cache. The new token's key is not the last one: it is at
		// index c.Slot of the cache, and the slots after it are empty. Any other keys (n-slots) precede the cache.
		b := c.Slot.Shape().Dim(0)
		slots := c.SelfAttention[0].Shape().Dim(2)
		ownKey := Reshape(AddScalar(c.Slot, int32(n-slots)), b, 1, 1)
		return Sub(Iota(p.b.graph, shapes.Make(dtypes.Int32, b, 1, n), 2), BroadcastToDims(ownKey, b, 1, n))
	}

	square := shapes.Make(dtypes.Int32, 1, t, n)
	return Sub(AddScalar(Iota(p.b.graph, square, 2), int32(t-n)), Iota(p.b.graph, square, 1))
}

// HideLater returns the causal attention bias [B or 1, 1, t, n] for the result of Distances. The bias is 0 for a
// token's own key and earlier keys, and a large negative number for later keys. A positive window selects
// sliding-window attention: a token then sees at most that many keys, including its own (Jiang et al., 2023,
// https://arxiv.org/abs/2310.06825).
func HideLater(distances *Node, window int) *Node {
	seen := LessOrEqual(distances, ZerosLike(distances))
	if window > 0 {
		seen = LogicalAnd(seen, GreaterThan(distances, Scalar(distances.Graph(), dtypes.Int32, -window)))
	}
	return hideUnless(seen, 0)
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

// causalMask returns the bias [B, 1, t, n] that Attention adds to the scores of t tokens and n keys:
// it hides later keys, padding, and the other examples in a packed row. The first n-t keys come from prefix tuning.
func causalMask(p Params, s Sequence, t, n, window int) *Node {
	later := HideLater(Distances(p, t, n), window)
	if s.Mask == nil {
		// A generation step has no padding to hide.
		return later
	}
	return Add(later, PaddingMask(s, n-t))
}

// PaddingMask returns an attention bias [B, 1, 1, prefixLen+T] that hides padding. The first prefixLen keys come
// from prefix tuning, and are always visible. For packed rows the bias is [B, 1, T, prefixLen+T], and also hides
// the other examples in the row.
func PaddingMask(s Sequence, prefixLen int) *Node {
	if s.Packed {
		return hideUnless(Equal(ExpandDims(s.Mask, -1), ExpandDims(s.Mask, 1)), prefixLen)
	}
	return hideUnless(ExpandDims(GreaterThan(s.Mask, ZerosLike(s.Mask)), 1), prefixLen)
}

// Attention returns softmax(scale·q·kᵀ + bias)·v [B, H, T, hd] for q [B, H, T, hd], k and
// v [B, KV, S, hd] and bias [B or 1, H or 1, T or 1, S] (Vaswani et al., 2017,
// https://arxiv.org/abs/1706.03762). With fewer key heads than query heads, H/KV
// neighbouring query heads share one (grouped-query attention: Ainslie et al., 2023,
// https://arxiv.org/abs/2305.13245). The query heads of a group are multiplied with their shared key head in a
// single matmul, so the keys and values need not be repeated.
func Attention(q, k, v, bias *Node, scale float64) *Node {
	return Scores{Scale: scale}.attention(q, k, v, bias)
}

// Scores holds the options for computing attention scores.
type Scores struct {
	Scale  float64 // the factor of q·kᵀ
	Cap    float64 // limit for soft capping, which applies before the mask; 0: none
	Window int     // a token attends only to keys at a distance below Window; 0: no window
}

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
