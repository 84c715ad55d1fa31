package t5

import (
	"math"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/nn"
)

// stack builds the self-attention of the encoder's or the decoder's layers, which share one table of position biases.
type stack struct {
	m      Model
	p      nn.Params // the module "encoder" or "decoder"
	causal bool      // whether this is the decoder, whose tokens attend only to earlier ones
	s      nn.Sequence
}

// selfAttention applies the self-attention sublayer at p to x [B, T, d].
func (a stack) selfAttention(p nn.Params, x *Node) *Node {
	y := a.m.norm(p.In("layer_norm"), x)
	module := p.In("SelfAttention")
	q := a.m.heads(module, "q", y)
	k := a.m.heads(module, "k", y)
	v := a.m.heads(module, "v", y)

	y = nn.SelfAttention(module, a.s, q, k, v, nn.Scores{Scale: 1, Causal: a.causal, Bias: a.positionBias})
	return nn.AddResidual(p, nn.Residual{X: x, A: a.m.output(module, y)})
}

// positionBias returns the relative position bias [B, H, t, n] for distances [B, t, n]. Its table is stored in the first layer.
func (a stack) positionBias(distances *Node) *Node {
	m := a.m
	p := a.p.In("block", 0, "layer", 0, "SelfAttention", "relative_attention_bias")
	table := p.Weight("weight", nn.Normal(m.InitializerFactor/math.Sqrt(float64(m.DModel))), m.Buckets, m.NumHeads)
	return nn.RelativeBias{Buckets: m.Buckets, MaxDistance: m.MaxDistance, Bidirectional: !a.causal}.Of(table, distances)
}

// crossAttention is the sublayer at p in which the decoder's x [B, Td, d] attends to the
// encoder's output memory [B, T, d].
func (a stack) crossAttention(p nn.Params, x, memory *Node, source nn.Sequence) *Node {
	m := a.m
	y := m.norm(p.In("layer_norm"), x)
	module := p.In("EncDecAttention")
	q := m.heads(module, "q", y)
	k, v := nn.CrossCache(module, func() (k, v *Node) { return m.heads(module, "k", memory), m.heads(module, "v", memory) })

	y = nn.CrossAttention(a.s, source, q, k, v, nn.Scores{Scale: 1})
	return nn.AddResidual(p, nn.Residual{X: x, A: m.output(module, y), Cross: true})
}

var roles = map[string]nn.Role{"q": nn.Query, "k": nn.Key, "v": nn.Value}

// heads returns the queries, keys or values [B, H, T, kv] of x [B, T, d].
func (m Model) heads(p nn.Params, name string, x *Node) *Node {
	fan := m.DModel
	if name == "q" {
		// T5 does not divide the attention scores by √d_kv. It makes the initial query weights that much smaller instead.
		fan *= m.DKV
	}
	return nn.SplitHeads(m.linear(p.In(name).As(roles[name]), x, m.NumHeads*m.DKV, fan), m.NumHeads)
}

// output projects the attention y [B, H, T, kv] to [B, T, d].
func (m Model) output(p nn.Params, y *Node) *Node {
	return m.linear(p.In("o").As(nn.AttentionOutput), nn.MergeHeads(y), m.DModel, m.NumHeads*m.DKV)
}
