package llama

import (
	"math"
	"regexp"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/nn"
)

// Model builds the graph of a Config.
type Model struct {
	Config
	nn.Traits
	kvHeads, headDim int
	qkvBias, outBias bool // whether the attention projections have biases
	mlpBias          bool
	qkNorm           bool
	windows          []int // sliding window of each layer, in keys; 0: none
	rope             nn.Rotary
}

var invFreqBuffer = regexp.MustCompile(`^model\.layers\.\d+\.self_attn\.rotary_emb\.inv_freq$`)

func (c Config) traits() nn.Traits {
	return nn.Traits{
		Context: c.MaxPositionEmbeddings, Depth: c.NumHiddenLayers, Heads: c.NumAttentionHeads, Causal: true, Bare: c.Head.Bare(),
		OtherHead: c.Head.Other(), TokenHead: "score",
		Tokens: nn.Tokens{
			Table: "model.embed_tokens", LMHead: "lm_head", Vocab: c.VocabSize, Width: c.HiddenSize, Std: c.InitializerRange,
			Tied: c.TieWordEmbeddings,
		},
		Names: nn.Names{
			Root: "model", OtherRoot: "transformer", Below: []string{"embed_tokens", "layers", "norm"},
			Unused: []nn.UnusedTensors{{Names: invFreqBuffer, Reason: "a buffer: the angles of rotary positions follow from config.json"}},
		},
	}
}

// Score returns a classifier's outputs [B, n] for hidden states [B, T, d]: a linear layer
// without a bias on the last token of each row.
func (m Model) Score(p nn.Params, hidden *Node, s nn.Sequence, n int) *Node {
	x := nn.PickRows(hidden, nn.LastTokens(s.Mask))
	return nn.LinearOf(p.In("score"), x, n, false, m.InitializerRange)
}

// Hidden returns the last hidden states of a sequence: [B, T, d].
func (m Model) Hidden(p nn.Params, s nn.Sequence) *Node {
	p = p.In("model")
	c := attentionContext{s: s}
	c.cos, c.sin = m.rope.Angles(s.Positions)
	stack := nn.Layers{Count: m.NumHiddenLayers, KVHeads: m.kvHeads, HeadDim: m.headDim}
	x := nn.Blocks(p, stack, func(i int, in []*Node) *Node { return m.block(p.In("layers", i), i, in[0], c) }, s.X)
	return nn.RMSNorm(p.In("norm"), x, m.RMSNormEps)
}

// attentionContext holds the inputs of attention that all layers share.
type attentionContext struct {
	s        nn.Sequence
	cos, sin *Node // rotary embeddings for the tokens' positions [B, 1, T, hd/2]
}

// block is one layer for x [B, T, d]: attention, then the feed-forward sublayer, each
// after its norm.
func (m Model) block(p nn.Params, layer int, x *Node, c attentionContext) *Node {
	a := m.attention(p.In("self_attn"), layer, nn.RMSNorm(p.In("input_layernorm"), x, m.RMSNormEps), c)
	x = nn.AddResidual(p.In("attention_adapters"), nn.Residual{X: x, A: a})
	f := m.feedForward(p.In("mlp"), nn.RMSNorm(p.In("post_attention_layernorm"), x, m.RMSNormEps))
	return nn.AddResidual(p.In("output_adapters"), nn.Residual{X: x, A: f, FeedForward: true})
}

// attention is causal self-attention over x [B, T, d]. CausalAttention adds the method's keys
// after the rotation: they have no positions.
func (m Model) attention(p nn.Params, layer int, x *Node, c attentionContext) *Node {
	q := m.heads(p.In("q_proj"), x, m.NumAttentionHeads) // [B, H, T, hd]
	k := m.heads(p.In("k_proj"), x, m.kvHeads)           // [B, KV, T, hd]
	v := m.heads(p.In("v_proj"), x, m.kvHeads)
	if m.qkNorm {
		q, k = nn.RMSNorm(p.In("q_norm"), q, m.RMSNormEps), nn.RMSNorm(p.In("k_norm"), k, m.RMSNormEps)
	}
	q, k = nn.Rotate(q, c.cos, c.sin), nn.Rotate(k, c.cos, c.sin)
	y := nn.CausalAttention(p, c.s, q, k, v, 1/math.Sqrt(float64(m.headDim)), m.windows[layer])
	return nn.LinearOf(p.In("o_proj"), nn.MergeHeads(y), m.HiddenSize, m.outBias, m.InitializerRange)
}

// heads is a linear layer from x [B, T, d] to heads: [B, heads, T, hd].
func (m Model) heads(p nn.Params, x *Node, heads int) *Node {
	return nn.SplitHeads(nn.LinearOf(p, x, heads*m.headDim, m.qkvBias, m.InitializerRange), heads)
}

// feedForward is down(act(gate(x))·up(x)) (SwiGLU, if act is silu: Shazeer, 2020,
// https://arxiv.org/abs/2002.05202).
func (m Model) feedForward(p nn.Params, x *Node) *Node {
	gate := nn.LinearOf(p.In("gate_proj"), x, m.IntermediateSize, m.mlpBias, m.InitializerRange)
	up := nn.LinearOf(p.In("up_proj"), x, m.IntermediateSize, m.mlpBias, m.InitializerRange)
	return nn.LinearOf(p.In("down_proj"), Mul(nn.Activate(m.HiddenAct, gate), up), m.HiddenSize, m.mlpBias, m.InitializerRange)
}
