package decoder

import (
	"github.com/gomlx/compute/dtypes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/nn"
)

// Model builds the graph of a Config.
type Model struct {
	Config
	nn.Traits
	variant
	layers []layer
}

// Score returns a classifier's outputs [B·E, n] for hidden states [B, T, d]: a linear layer
// without a bias on the last token of each text.
func (m Model) Score(p nn.Params, hidden *Node, s nn.Sequence, n int) *Node {
	return m.linear(p.In("score"), nn.Poolings["last"](hidden, s), n, false)
}

// Hidden returns the last hidden states of a sequence: [B, T, d].
func (m Model) Hidden(p nn.Params, s nn.Sequence) *Node {
	p = p.In(m.Root)
	stack := nn.Layers{Count: m.NumHiddenLayers, KVHeads: m.layers[0].NumKeyValueHeads, HeadDim: m.layers[0].HeadDim}
	build := func(i int, in []*Node) *Node {
		b := block{m: m, layer: m.layers[i], p: p.In("layers", i), s: s}
		return b.apply(in[0], in[1:])
	}

	x := nn.Scale(s.X, m.EmbeddingMultiplier)
	x = nn.Blocks(p, stack, build, x, m.perLayerInputs(p, s)...)
	return m.norm(p, nn.FinalNorm, x)
}

func (m Model) linear(p nn.Params, x *Node, out int, bias bool) *Node {
	return nn.LinearOf(p, x, out, bias, m.InitializerRange)
}

// norm applies the RMSNorm that has the given role, such as nn.FinalNorm. If the variant has no such norm, it returns x.
func (m Model) norm(p nn.Params, role nn.Role, x *Node) *Node {
	name := m.modules.name(role)
	switch {
	case name == "":
		return x
	case m.offsetNorm:
		weight := p.In(name).As(role).Vector("weight", nn.Zero, x.Shape().Dim(-1))
		return nn.MulVector(nn.RMSNormalize(x, m.RMSNormEps), OnePlus(weight))
	}
	return nn.RMSNorm(p.In(name).As(role), x, m.RMSNormEps)
}

// block builds one layer.
type block struct {
	m Model
	layer
	p        nn.Params
	s        nn.Sequence
	shared   []*Node // keys and values that later layers reuse instead of computing their own (Gemma 4)
	cos, sin *Node   // cosines and sines of the rotary embeddings; nil until they are needed
}

// apply returns the layer's output for x [B, T, d]. Attention or a recurrent sublayer is followed by the feed-forward one.
func (b *block) apply(x *Node, perLayerInputs []*Node) *Node {
	m := b.m
	p := b.p
	mix := b.attention
	switch b.kind {
	case linearAttention:
		mix = b.deltaNet
	case shortConv:
		mix = b.gatedConv
	}

	x = b.takeShared(x)
	a := m.norm(p, nn.PostAttentionNorm, mix(m.norm(p, nn.AttentionNorm, x)))
	x = nn.AddResidual(p.In("attention_adapters"), nn.Residual{X: x, A: nn.Scale(a, m.ResidualMultiplier)})

	f := m.norm(p, nn.PostFeedForwardNorm, b.feedForward(x))
	x = nn.AddResidual(p.In("output_adapters"), nn.Residual{X: x, A: nn.Scale(f, m.ResidualMultiplier), FeedForward: true})

	if len(perLayerInputs) > 0 {
		x = Add(x, b.perLayerBranch(x, perLayerInputs[0]))
	}
	if m.layerScalar {
		x = nn.MulVector(x, p.Buffer("layer_scalar", nn.One, 1))
	}
	return b.appendShared(x)
}

// project applies the layer's linear projection that has the given role, such as q_proj for nn.Query.
func (b *block) project(role nn.Role, x *Node, out int) *Node {
	m := b.m
	bias := m.AttentionBias || (m.qkvBias && role != nn.AttentionOutput)
	if role.Has(nn.Gate | nn.Up | nn.Down) {
		bias = m.MLPBias
	}
	return m.linear(b.p.In(m.modules.name(role)).As(role), x, out, bias)
}

// attention computes self-attention over x [B, T, d]. The keys that prefix tuning adds get no rotary embeddings.
func (b *block) attention(x *Node) *Node {
	m := b.m
	q, k, v, gate := b.projections(x)
	q = b.rotate(b.heads(nn.QueryNorm, q)) // [B, H, T, hd]
	if m.scalesQueries {
		q = Mul(q, b.queryScale())
	}
	k, v = b.keysValues(k, v) // [B, KV, T, hd]

	y := nn.MergeHeads(nn.SelfAttention(b.p, b.s, q, k, v, b.scores))
	if gate != nil {
		y = Mul(y, Logistic(gate))
	}

	return b.project(nn.AttentionOutput, y, m.HiddenSize)
}

// projections returns the queries and the output gate [B, T, H·hd], and the keys and values [B, T, KV·hd]. gate is
// nil without gated attention. k and v are nil if the layer reuses the keys and values of an earlier layer.
func (b *block) projections(x *Node) (q, k, v, gate *Node) {
	m := b.m
	qWidth := m.NumAttentionHeads * b.HeadDim
	kvWidth := b.NumKeyValueHeads * b.HeadDim

	if m.fusedQKV {
		qkv := nn.SplitLast(b.project(nn.Query|nn.Key|nn.Value, x, qWidth+2*kvWidth), qWidth, kvWidth, kvWidth)
		return qkv[0], qkv[1], qkv[2], nil
	}

	if m.gatedAttention {
		// The projection has each head's query, followed by its gate.
		heads := nn.SplitHeads(b.project(nn.Query, x, 2*qWidth), m.NumAttentionHeads)
		both := nn.SplitLast(heads, b.HeadDim, b.HeadDim)
		q = nn.MergeHeads(both[0])
		gate = nn.MergeHeads(both[1])
	} else {
		q = b.project(nn.Query, x, qWidth)
	}

	if b.reuses {
		return q, nil, nil, gate
	}

	k = b.project(nn.Key, x, kvWidth)
	if m.AttentionKEqV && b.kind == nn.FullAttention {
		return q, k, k, gate
	}
	return q, k, b.project(nn.Value, x, kvWidth), gate
}

// keysValues turns the projections k and v into the keys and values [B, KV, T, hd] that attention reads. A layer
// that reuses an earlier layer's keys and values ignores k and v. A layer that shares them appends them to b.shared.
func (b *block) keysValues(k, v *Node) (keys, values *Node) {
	if b.reuses {
		keys = nn.SplitHeads(b.shared[b.slot], b.NumKeyValueHeads)
		values = nn.SplitHeads(b.shared[b.slot+1], b.NumKeyValueHeads)
		return keys, values
	}

	k = b.rotate(b.heads(nn.KeyNorm, k))
	v = nn.SplitHeads(v, b.NumKeyValueHeads)
	if b.m.valueNorm {
		v = nn.RMSNormalize(v, b.m.RMSNormEps)
	}

	if b.stores {
		b.shared = append(b.shared, nn.MergeHeads(k), nn.MergeHeads(v))
	}
	return k, v
}

// heads turns queries or keys [B, T, n·hd] into [B, n, T, hd], and applies their norm.
func (b *block) heads(norm nn.Role, x *Node) *Node {
	if b.m.qkNorm == allHeads {
		x = b.m.norm(b.p, norm, x)
	}
	x = nn.SplitHeads(x, x.Shape().Dim(2)/b.HeadDim)
	if b.m.qkNorm == eachHead {
		x = b.m.norm(b.p, norm, x)
	}
	return x
}

func (b *block) rotate(x *Node) *Node {
	if !b.m.hasRope(b.number) {
		return x
	}
	if b.cos == nil {
		b.cos, b.sin = b.rotary.AnglesOfBlock(b.p, b.s.Positions)
	}
	return nn.Rotate(x, b.cos, b.sin)
}

// queryScale returns the factors [B, 1, T, 1] that scale up the queries at positions beyond the original context, as
// in Llama 4: 1 + llama_4_scaling_beta·ln(1 + ⌊position / original_max_position_embeddings⌋).
func (b *block) queryScale() *Node {
	at := b.s.Positions
	original := Const(at.Graph(), int32(b.rope.OriginalMaxPositionEmbeddings))
	contexts := ConvertDType(Div(at, original), dtypes.Float32)
	scale := OnePlus(MulScalar(Log(OnePlus(contexts)), b.rope.Llama4ScalingBeta))
	return Reshape(scale, at.Shape().Dim(0), 1, -1, 1)
}

// feedForward applies the feed-forward sublayer, with the norm before it, to the residual stream.
func (b *block) feedForward(x *Node) *Node {
	normalized := b.m.norm(b.p, nn.FeedForwardNorm, x)

	switch {
	case b.m.EnableMoEBlock:
		return b.addGemma4Experts(x, b.mlp(normalized))
	case b.m.hasExperts():
		return b.sparseFeedForward(normalized)
	}
	return b.mlp(normalized)
}

// mlp is down(act(gate(x))·up(x)) (Shazeer, 2020, https://arxiv.org/abs/2002.05202).
func (b *block) mlp(x *Node) *Node {
	var gateUp []*Node
	if b.m.fusedGateUp {
		gateUp = nn.SplitLast(b.project(nn.Gate|nn.Up, x, 2*b.mlpWidth), b.mlpWidth, b.mlpWidth)
	} else {
		gateUp = []*Node{b.project(nn.Gate, x, b.mlpWidth), b.project(nn.Up, x, b.mlpWidth)}
	}

	hidden := Mul(nn.Activate(b.m.HiddenAct, gateUp[0]), gateUp[1])
	return b.project(nn.Down, hidden, b.m.HiddenSize)
}
