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
	mask   *Node     // the encoder's padding mask
}

// selfAttention applies the self-attention sublayer at p to x [B, T, d].
func (a stack) selfAttention(p nn.Params, x *Node) *Node {
	y := a.m.norm(p.In("layer_norm"), x)
	module := p.In("SelfAttention")
	q := a.m.heads(module, "q", y)
	k := a.m.heads(module, "k", y)
	v := a.m.heads(module, "v", y)

	if a.causal {
		k, v = nn.SelfCache(module, k, v)
	}
	bias := a.bias(x.Shape().Dim(1), k.Shape().Dim(2))
	return nn.AddResidual(p, nn.Residual{X: x, A: a.m.attend(module, q, k, v, bias)})
}

// bias returns the attention bias for t queries and n keys. It is the sum of the mask and the relative position
// bias, whose table is stored in the first layer. The keys may outnumber the queries: they also include cached tokens
// and the virtual tokens of prefix tuning, which count as earlier positions.
func (a stack) bias(t, n int) *Node {
	p := a.p.In("block", 0, "layer", 0, "SelfAttention")
	distances := nn.Distances(p, t, n)
	bias := a.m.positionBias(p, distances, !a.causal)
	if a.causal {
		return Add(bias, nn.HideLater(distances, 0))
	}
	return Add(bias, a.mask)
}

// positionBias returns the relative position bias [B, H, t, n] for distances [B, t, n].
func (m Model) positionBias(p nn.Params, distances *Node, bidirectional bool) *Node {
	init := nn.Normal(m.InitializerFactor / math.Sqrt(float64(m.DModel)))
	table := p.In("relative_attention_bias").Weight("weight", init, m.Buckets, m.NumHeads)
	bias := nn.RelativeBias{Buckets: m.Buckets, MaxDistance: m.MaxDistance, Bidirectional: bidirectional}
	return bias.Of(table, distances)
}

// crossAttention is the sublayer at p in which the decoder's x [B, Td, d] attends to the
// encoder's output memory [B, T, d].
func (m Model) crossAttention(p nn.Params, x, memory, padding *Node) *Node {
	y := m.norm(p.In("layer_norm"), x)
	module := p.In("EncDecAttention")
	q := m.heads(module, "q", y)
	k, v := nn.CrossCache(module, func() (k, v *Node) { return m.heads(module, "k", memory), m.heads(module, "v", memory) })
	return nn.AddResidual(p, nn.Residual{X: x, A: m.attend(module, q, k, v, padding), Cross: true})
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

// attend returns the attention's output [B, T, d].
func (m Model) attend(p nn.Params, q, k, v, bias *Node) *Node {
	y := nn.MergeHeads(nn.Attention(q, k, v, bias, 1))
	return m.linear(p.In("o").As(nn.AttentionOutput), y, m.DModel, m.NumHeads*m.DKV)
}
