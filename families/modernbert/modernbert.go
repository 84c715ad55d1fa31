package modernbert

import (
	"math"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/nn"
)

// Model builds the graph of a Config.
type Model struct {
	Config
	nn.Traits
	layers []layer
}

// Hidden returns the last hidden states of a sequence: [B, T, d].
func (m Model) Hidden(p nn.Params, s nn.Sequence) *Node {
	p = p.In(m.Root)
	build := func(i int, in []*Node) *Node { return m.block(p.In("layers", i), i, in[0], s) }

	x := m.norm(p.In("embeddings", "norm"), s.X)
	x = nn.Blocks(p, nn.Layers{Count: m.NumHiddenLayers}, build, x)
	return m.norm(p.In("final_norm"), x)
}

// block applies layer i to x [B, T, d]. The first layer has no norm before attention, because the embeddings are
// already normalized.
func (m Model) block(p nn.Params, i int, x *Node, s nn.Sequence) *Node {
	normalized := x
	if i > 0 {
		normalized = m.norm(p.In("attn_norm"), x)
	}
	a := m.attention(p.In("attn"), m.layers[i], normalized, s)
	x = nn.AddResidual(p.In("attention_adapters"), nn.Residual{X: x, A: a})

	f := m.feedForward(p.In("mlp"), m.norm(p.In("mlp_norm"), x))
	return nn.AddResidual(p.In("output_adapters"), nn.Residual{X: x, A: f, FeedForward: true})
}

func (m Model) attention(p nn.Params, l layer, x *Node, s nn.Sequence) *Node {
	d := m.HiddenSize
	qkv := m.linear(p.In("Wqkv").As(nn.Query|nn.Key|nn.Value), x, 3*d, m.AttentionBias)
	q, k, v := nn.SplitQKV(qkv, m.NumAttentionHeads)
	cos, sin := l.rotary.AnglesOfBlock(p, s.Positions)
	scores := nn.Scores{Scale: 1 / math.Sqrt(float64(d/m.NumAttentionHeads)), Window: l.window}

	y := nn.SelfAttention(p, s, nn.Rotate(q, cos, sin), nn.Rotate(k, cos, sin), v, scores)
	return m.linear(p.In("Wo").As(nn.AttentionOutput), nn.MergeHeads(y), d, m.AttentionBias)
}

func (m Model) feedForward(p nn.Params, x *Node) *Node {
	n := m.IntermediateSize
	gateUp := nn.SplitLast(m.linear(p.In("Wi").As(nn.Gate|nn.Up), x, 2*n, m.MLPBias), n, n)
	hidden := Mul(nn.Activate(m.HiddenActivation, gateUp[0]), gateUp[1])
	return m.linear(p.In("Wo").As(nn.Down), hidden, m.HiddenSize, m.MLPBias)
}

// Transform applies the hidden layer that the classification and masked-LM heads have in common to x [..., d].
func (m Model) Transform(p nn.Params, x *Node) *Node {
	p = p.In(m.Pooler)
	x = m.linear(p.In("dense"), x, m.HiddenSize, m.ClassifierBias)
	return m.norm(p.In("norm"), nn.Activate(m.ClassifierActivation, x))
}

// Score returns a classifier's n outputs [B·E, n] for hidden states x [B, T, d].
func (m Model) Score(p nn.Params, x *Node, s nn.Sequence, n int) *Node {
	pooled := nn.Poolings[m.ClassifierPooling](x, s)
	return m.linear(p.In("classifier"), m.Transform(p, pooled), n, true)
}

// Logits returns the masked-LM head's output [..., V] for hidden states x [..., d].
func (m Model) Logits(p nn.Params, x *Node) *Node {
	logits := m.Tokens.Logits(p, m.Transform(p, x))
	if !m.DecoderBias {
		return logits
	}
	return nn.AddVector(logits, p.In(m.LMHead).Vector("bias", nn.Zero, m.VocabSize))
}

func (m Model) norm(p nn.Params, x *Node) *Node {
	if m.NormBias {
		return nn.LayerNorm(p, x, m.NormEps)
	}
	return nn.MulVector(nn.Standardize(x, m.NormEps), p.Vector("weight", nn.One, m.HiddenSize))
}

func (m Model) linear(p nn.Params, x *Node, out int, bias bool) *Node {
	return nn.LinearOf(p, x, out, bias, m.InitializerRange)
}
