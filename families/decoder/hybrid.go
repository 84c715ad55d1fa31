package decoder

import (
	"math"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/internal/flash"
	"carillon/nn"
)

// hybridConfig holds the keys that only models with recurrent layers have: Qwen3.5 and LFM2.
type hybridConfig struct {
	LinearConvKernelDim int `json:"linear_conv_kernel_dim"`
	LinearKeyHeadDim    int `json:"linear_key_head_dim"`
	LinearValueHeadDim  int `json:"linear_value_head_dim"`
	LinearNumKeyHeads   int `json:"linear_num_key_heads"`
	LinearNumValueHeads int `json:"linear_num_value_heads"`

	BlockAutoAdjustFFDim  bool     `json:"block_auto_adjust_ff_dim"`
	BlockFFNDimMultiplier *float64 `json:"block_ffn_dim_multiplier"`
	BlockMultipleOf       int      `json:"block_multiple_of"`
}

func (m Model) checkHybrid(check *nn.ConfigCheck) {
	const maxTaps = 16
	check.Refuse(m.recurrent != "" && !m.causal(), "is_causal is false, but layers of type %s are causal; expected true", m.recurrent)

	switch m.recurrent {
	case shortConv:
		check.Size("conv_L_cache", m.LinearConvKernelDim, 2, maxTaps)
		check.Size("block_multiple_of", m.BlockMultipleOf, 1, nn.MaxSize)
		check.Size("intermediate_size after block_auto_adjust_ff_dim", m.adjustedWidth(m.IntermediateSize), 1, nn.MaxSize)
	case linearAttention:
		check.Size("linear_conv_kernel_dim", m.LinearConvKernelDim, 2, maxTaps)
		check.Size("linear_key_head_dim", m.LinearKeyHeadDim, 1, maxHeadDim)
		check.Size("linear_value_head_dim", m.LinearValueHeadDim, 1, maxHeadDim)
		check.Size("linear_num_value_heads", m.LinearNumValueHeads, 1, 1<<12)
		check.Size("linear_num_key_heads", m.LinearNumKeyHeads, 1, m.LinearNumValueHeads)
		check.Multiple("linear_num_value_heads", m.LinearNumValueHeads, "linear_num_key_heads", m.LinearNumKeyHeads)
	}
}

// adjustedWidth returns the width of the feed-forward sublayers for an intermediate_size. The two are equal unless
// LFM2's block_auto_adjust_ff_dim is set.
func (c hybridConfig) adjustedWidth(size int) int {
	if !c.BlockAutoAdjustFFDim {
		return size
	}

	size = 2 * size / 3
	if c.BlockFFNDimMultiplier == nil {
		return size
	}

	step := max(c.BlockMultipleOf, 1)
	return (int(*c.BlockFFNDimMultiplier*float64(size)) + step - 1) / step * step
}

// gatedConv is LFM2's gated short convolution of x [B, T, d] (Liquid AI, 2025, https://arxiv.org/abs/2511.23404).
func (b *block) gatedConv(x *Node) *Node {
	m := b.m
	p := b.p.In("conv")
	d := m.HiddenSize

	parts := nn.SplitLast(m.linear(p.In("in_proj"), x, 3*d, false), d, d, d)
	inGate := parts[0]
	outGate := parts[1]
	values := parts[2]

	y := nn.CausalConv(p.In("conv"), b.s, Mul(inGate, values), m.LinearConvKernelDim, m.InitializerRange)
	return m.linear(p.In("out_proj"), Mul(outGate, y), d, false)
}

// deltaNet is Qwen3.5's gated delta net over x [B, T, d].
func (b *block) deltaNet(x *Node) *Node {
	m := b.m
	p := b.p.In("linear_attn")
	heads := m.LinearNumValueHeads
	dk := float64(m.LinearKeyHeadDim)
	keyWidth := m.LinearNumKeyHeads * m.LinearKeyHeadDim
	valueWidth := heads * m.LinearValueHeadDim

	// withLength splits queries or keys into heads, and scales each head's vector to the given L2 norm. It then
	// repeats the heads, so that there are as many as value heads.
	withLength := func(x *Node, length float64) *Node {
		x = nn.RMSNormalize(nn.SplitHeads(x, m.LinearNumKeyHeads), 1e-6/dk)
		return flash.RepeatHeads(MulScalar(x, length/math.Sqrt(dk)), heads)
	}

	mixed := m.linear(p.In("in_proj_qkv").As(nn.Query|nn.Key|nn.Value), x, 2*keyWidth+valueWidth, false)
	mixed = nn.CausalConv(p.In("conv1d"), b.s, mixed, m.LinearConvKernelDim, m.InitializerRange)
	qkv := nn.SplitLast(nn.Activate(m.HiddenAct, mixed), keyWidth, keyWidth, valueWidth)

	gate := nn.Activate("silu", m.linear(p.In("in_proj_z"), x, valueWidth, false))
	beta := Logistic(m.linear(p.In("in_proj_b"), x, heads, false))
	rate := nn.SoftPlus(nn.AddVector(m.linear(p.In("in_proj_a"), x, heads, false), p.Vector("dt_bias", nn.One, heads)))
	decay := Neg(nn.MulVector(rate, Exp(p.Vector("A_log", nn.Zero, heads))))

	rule := nn.DeltaRule{
		Q:     withLength(qkv[0], 1/math.Sqrt(dk)),
		K:     withLength(qkv[1], 1),
		V:     nn.SplitHeads(qkv[2], heads),
		Decay: nn.SplitHeads(decay, heads),
		Beta:  nn.SplitHeads(beta, heads),
	}
	y := rule.Apply(p, b.s)

	// Unlike in the model's other norms, the gain is the weight itself, not 1 + weight.
	y = nn.MergeHeads(nn.RMSNorm(p.In("norm"), y, m.RMSNormEps))
	return m.linear(p.In("out_proj").As(nn.AttentionOutput), Mul(y, gate), m.HiddenSize, false)
}
