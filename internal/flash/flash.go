// Package flash calls cuDNN's flash attention. Models and the device test both use it.
package flash

import (
	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	. "github.com/gomlx/gomlx/core/graph"
	"github.com/gomlx/gomlx/ml/nn"
	"github.com/gomlx/gomlx/support/exceptions"
)

// WithCapability returns a copy of a backend's capabilities that includes flash attention and its gradient.
func WithCapability(c compute.Capabilities) compute.Capabilities {
	c = c.Clone()
	c.Operations[compute.OpTypeFusedScaledDotProductAttention] = true
	c.Operations[compute.OpTypeFusedScaledDotProductAttentionVJP] = true
	return c
}

// Options are the settings of Attention.
type Options struct {
	Scale  float64 // the factor of q·kᵀ
	Window int     // a token attends only to keys at a distance below Window; 0: no window
}

// Attention computes causal self-attention with cuDNN, in bfloat16 (Dao et al., 2022, https://arxiv.org/abs/2205.14135).
// q is [B, H, T, hd], and k and v are [B, KV, T, hd], for B rows, H query heads, KV key/value heads, T tokens and a head
// dimension of hd. lengths (int32 [B]) may be nil, or give each row's number of tokens, at least 1. cuDNN then skips the rest of the row,
// where the result and the gradients are undefined. Long rows run a part of their heads at a time, which bounds the Workspace of the
// backward pass.
//
// The result has the type of q.
//
// It panics, like other graph functions, if the backend lacks flash attention or its gradient. GoMLX would silently use
// plain attention, which has other bits and needs more memory than was predicted.
func Attention(q, k, v, lengths *Node, o Options) *Node {
	return attention(q, k, v, lengths, o, maxScoreBytes)
}

// attention is Attention, with as many heads in each call of cuDNN as have scores of at most limit bytes.
func attention(q, k, v, lengths *Node, o Options, limit int64) *Node {
	dims := q.Shape().Dimensions
	half := func(x *Node) *Node {
		if x.Shape().Dim(1) < dims[1] {
			x = RepeatHeads(ConvertDType(x, dtypes.Float32), dims[1])
		}
		return ConvertDType(x, dtypes.BFloat16)
	}

	heads := dims[0] * dims[1]
	size := headsPerPart(heads, dims[2], limit)
	if size == heads {
		return ConvertDType(fused(half(q), half(k), half(v), lengths, o), q.DType())
	}

	// The keys and values are repeated first, so a part may end within a group of heads that share them.
	queries := splitHeads(half(q), size)
	keys := splitHeads(half(k), size)
	values := splitHeads(half(v), size)

	outputs := make([]*Node, len(queries))
	for i := range outputs {
		var ofPart *Node
		if lengths != nil {
			ofHeads := Reshape(BroadcastToDims(ExpandDims(lengths, 1), dims[0], dims[1]), heads)
			ofPart = Slice(ofHeads, AxisRange(i*size, min(heads, (i+1)*size)))
		}
		outputs[i] = fused(queries[i], keys[i], values[i], ofPart, o)
	}
	return ConvertDType(Reshape(Concatenate(outputs, 0), dims...), q.DType())
}

// fused is one call of cuDNN, for q, k and v [B, H, T, hd] in bfloat16.
func fused(q, k, v, lengths *Node, o Options) *Node {
	const refusal = "the backend does not support flash attention for queries of shape %s"

	has := q.Graph().Backend().Capabilities().Operations
	if !has[compute.OpTypeFusedScaledDotProductAttention] || !has[compute.OpTypeFusedScaledDotProductAttentionVJP] {
		exceptions.Panicf(refusal, q.Shape())
	}

	config := &nn.FusedSDPAConfig{Causal: true, Scale: o.Scale, QuerySeqLen: lengths, KVSeqLen: lengths, Bias: windowAsBias(q, o.Window)}
	y := nn.FusedScaledDotProductAttention(q, k, v, compute.AttentionAxesLayoutBHSD, config)

	// The fused operation has several outputs, and y selects the first.
	if y.Inputs()[0].Type() != NodeTypeFusedScaledDotProductAttention {
		exceptions.Panicf(refusal, q.Shape())
	}
	return y
}

// splitHeads cuts the heads of all rows of x [B, H, T, hd] into parts [size, 1, T, hd]. The last part may be smaller. Each head becomes a
// row, because a part may span rows of different lengths.
func splitHeads(x *Node, size int) (parts []*Node) {
	x = Reshape(x, -1, 1, x.Shape().Dim(2), x.Shape().Dim(3))
	heads := x.Shape().Dim(0)

	for from := 0; from < heads; from += size {
		parts = append(parts, SliceAxis(x, 0, AxisRange(from, min(from+size, heads))))
	}
	return parts
}

// RepeatHeads repeats the key or value heads for grouped-query attention, so that there is one for each query head:
// x [B, KV, T, hd] becomes [B, heads, T, hd]. go-xla can repeat the heads itself, but would then sum the gradients of
// the copies in bfloat16, which loses precision.
func RepeatHeads(x *Node, heads int) *Node {
	b := x.Shape().Dim(0)
	kv := x.Shape().Dim(1)
	t := x.Shape().Dim(2)
	hd := x.Shape().Dim(3)

	if kv == heads {
		return x
	}
	return Reshape(BroadcastToDims(ExpandDims(x, 2), b, kv, heads/kv, t, hd), b, heads, t, hd)
}
