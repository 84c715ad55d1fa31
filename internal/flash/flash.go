// Package flash calls cuDNN's flash attention. Models and the device test both use it.
package flash

import (
	"github.com/gomlx/compute"
	"github.com/gomlx/compute/dtypes"
	. "github.com/gomlx/gomlx/core/graph"
)

// Attention computes causal self-attention with cuDNN, in bfloat16. The scores [T, T] are never in memory (Dao
// et al., 2022, https://arxiv.org/abs/2205.14135). q is [B, H, T, hd], and k and v are [B, KV, T, hd], for B rows,
// H query heads, KV key/value heads, T tokens and a head dimension of hd.
func Attention(q, k, v *Node, scale float64) *Node {
	half := func(x *Node) *Node { return ConvertDType(RepeatHeads(x, q.Shape().Dim(1)), dtypes.BFloat16) }
	y, _ := BackendFusedScaledDotProductAttention(half(q), half(k), half(v), compute.AttentionAxesLayoutBHSD,
		&compute.ScaledDotProductAttentionConfig{Causal: true, Scale: scale})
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
