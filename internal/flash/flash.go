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

// Attention computes causal self-attention with cuDNN, in bfloat16. The scores [T, T] are never in memory (Dao
// et al., 2022, https://arxiv.org/abs/2205.14135). q is [B, H, T, hd], and k and v are [B, KV, T, hd], for B rows,
// H query heads, KV key/value heads, T tokens and a head dimension of hd.
//
// It panics, like other graph functions, if the backend lacks flash attention or its gradient. GoMLX would silently use
// plain attention, which has other bits and needs more memory than was predicted.
func Attention(q, k, v *Node, scale float64) *Node {
	half := func(x *Node) *Node { return ConvertDType(RepeatHeads(x, q.Shape().Dim(1)), dtypes.BFloat16) }
	y := nn.FusedScaledDotProductAttention(half(q), half(k), half(v), compute.AttentionAxesLayoutBHSD,
		&nn.FusedSDPAConfig{Causal: true, Scale: scale})

	// The fused operation has several outputs, and y selects the first.
	isFused := y.Inputs()[0].Type() == NodeTypeFusedScaledDotProductAttention
	hasGradient := q.Graph().Backend().Capabilities().Operations[compute.OpTypeFusedScaledDotProductAttentionVJP]
	if !isFused || !hasGradient {
		exceptions.Panicf("the backend does not support flash attention for queries of shape %s", q.Shape())
	}

	return ConvertDType(y, dtypes.Float32)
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
