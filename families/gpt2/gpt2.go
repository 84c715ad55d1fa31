package gpt2

import (
	"math"
	"regexp"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/nn"
)

// Model builds GPT-2's graph.
type Model struct {
	Config
	nn.Traits
}

var maskBuffer = regexp.MustCompile(`^transformer\.h\.\d+\.attn\.(bias|masked_bias)$`)

func newModel(c Config) Model {
	return Model{Config: c, Traits: nn.Traits{
		Context:   c.NPositions,
		Depth:     c.NLayer,
		Heads:     c.NHead,
		Causal:    true,
		Bare:      c.Head.Bare(),
		OtherHead: c.Head.Other(),
		TokenHead: "classifier",
		Conv1D:    true,
		Tokens: nn.Tokens{
			Table:  "transformer.wte",
			LMHead: "lm_head",
			Vocab:  c.VocabSize,
			Width:  c.NEmbd,
			Std:    c.InitializerRange,
			Tied:   c.TieWordEmbeddings,
		},
		Names: nn.Names{
			Root:   "transformer",
			Below:  []string{"wte", "wpe", "h", "ln_f"},
			Unused: []nn.UnusedTensors{{Names: maskBuffer, Reason: "a causal mask, which the graph makes itself"}},
		},
	}}
}

// Hidden returns the last hidden states of a sequence: [B, T, d].
func (m Model) Hidden(p nn.Params, s nn.Sequence) *Node {
	p = p.In("transformer")
	positions := p.In("wpe").Weight("weight", nn.Normal(m.InitializerRange), m.NPositions, m.NEmbd)
	x := Add(s.X, nn.EmbeddingOf(p.In("wpe"), positions, s.Positions))

	stack := nn.Layers{Count: m.NLayer, KVHeads: m.NHead, HeadDim: m.NEmbd / m.NHead}
	x = nn.Blocks(p, stack, func(i int, in []*Node) *Node { return m.block(p.In("h", i), i, in[0], s) }, x)
	return nn.LayerNorm(p.In("ln_f"), x, m.LayerNormEpsilon)
}

// Score returns a classifier's outputs [B·E, n] for the hidden states x [B, T, d]: a linear
// layer without a bias on the last token of each text.
func (m Model) Score(p nn.Params, x *Node, s nn.Sequence, n int) *Node {
	last := nn.Poolings["last"](x, s)
	return nn.MatT(last, p.In("score").Weight("weight", nn.Normal(m.InitializerRange), n, m.NEmbd))
}

// block is one layer for x [B, T, d]: attention, then the feed-forward sublayer, each
// after its norm.
func (m Model) block(p nn.Params, layer int, x *Node, s nn.Sequence) *Node {
	a := m.attention(p.In("attn"), layer, nn.LayerNorm(p.In("ln_1"), x, m.LayerNormEpsilon), s)
	x = nn.AddResidual(p.In("attention_adapters"), nn.Residual{X: x, A: a})

	f := m.feedForward(p.In("mlp"), nn.LayerNorm(p.In("ln_2"), x, m.LayerNormEpsilon))
	return nn.AddResidual(p.In("output_adapters"), nn.Residual{X: x, A: f, FeedForward: true})
}

// attention is causal self-attention over x [B, T, d]; one linear layer computes q, k and
// v.
func (m Model) attention(p nn.Params, layer int, x *Node, s nn.Sequence) *Node {
	d := m.NEmbd
	qkv := nn.Conv1D(p.In("c_attn").As(nn.Query|nn.Key|nn.Value), x, 3*d, m.InitializerRange)
	q, k, v := nn.SplitQKV(qkv, m.NHead)
	y := nn.MergeHeads(nn.SelfAttention(p, s, q, k, v, nn.Scores{Scale: m.scale(layer), Causal: true}))
	return nn.Conv1D(p.In("c_proj").As(nn.AttentionOutput), y, d, m.residualStd())
}

// scale returns the factor of the attention scores.
func (m Model) scale(layer int) float64 {
	scale := 1.0
	if m.ScaleAttnWeights {
		scale = 1 / math.Sqrt(float64(m.NEmbd/m.NHead))
	}
	if m.ScaleAttnByInverseLayerIdx {
		scale /= float64(layer + 1)
	}
	return scale
}

func (m Model) feedForward(p nn.Params, x *Node) *Node {
	h := nn.Activate(m.ActivationFunction, nn.Conv1D(p.In("c_fc").As(nn.Up), x, m.NInner, m.InitializerRange))
	return nn.Conv1D(p.In("c_proj").As(nn.Down), h, m.NEmbd, m.residualStd())
}

// residualStd returns the initial standard deviation of the layers that write to the residual stream. It is scaled
// down by the number of sublayers, so that the variance of their sum does not grow with depth.
func (m Model) residualStd() float64 {
	return m.InitializerRange / math.Sqrt(2*float64(m.NLayer))
}
