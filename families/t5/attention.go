package t5

import (
	"math"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/internal/strictmath"
	"carillon/nn"
)

// stack is the self-attention of an encoder's or a decoder's layers, which share the table for
// the bias on their scores.
type stack struct {
	m      Model
	p      nn.Params // module encoder or decoder
	causal bool      // a decoder: tokens attend only to those before them
	mask   *Node     // the encoder's padding mask
}

// selfAttention is the sublayer at p for x [B, T, d].
func (a stack) selfAttention(p nn.Params, x *Node) *Node {
	y, at := a.m.norm(p.In("layer_norm"), x), p.In("SelfAttention")
	q, k, v := a.m.heads(at, "q", y), a.m.heads(at, "k", y), a.m.heads(at, "v", y)
	if a.causal {
		k, v = nn.SelfCache(at, k, v)
	}
	bias := a.bias(x.Shape().Dim(1), k.Shape().Dim(2))
	return nn.AddResidual(p, nn.Residual{X: x, A: a.m.attend(at, q, k, v, bias)})
}

// bias returns the bias on the scores of t tokens and n keys: the position bias from
// the first layer's table, and the mask. Virtual tokens of a method have positions before
// the tokens.
func (a stack) bias(t, n int) *Node {
	p := a.p.In("block", 0, "layer", 0, "SelfAttention")
	distances := nn.Distances(p, t, n)
	bias := a.m.positionBias(p, distances, !a.causal)
	if a.causal {
		return Add(bias, nn.HideLater(distances, 0))
	}
	return Add(bias, a.mask)
}

// positionBias returns the bias [B, H, t, n] for distances [B, t, n]; both: also for later positions.
func (m Model) positionBias(p nn.Params, distances *Node, both bool) *Node {
	n := distances.Shape().Dim(2)
	rows := make([]int32, 2*n-1) // the table row for each distance from 1-n on
	for i := range rows {
		rows[i] = int32(m.bucket(i+1-n, both))
	}
	init := nn.Normal(m.InitializerFactor / math.Sqrt(float64(m.DModel)))
	table := p.In("relative_attention_bias").Weight("weight", init, m.Buckets, m.NumHeads)
	bias := nn.Embedding(table, nn.Embedding(Const(p.Graph(), rows), AddScalar(distances, int32(n-1))))
	return TransposeAllAxes(bias, 0, 3, 1, 2)
}

// bucket returns the row of the table for a distance (key - query). Each near distance
// has its own row; farther ones share rows, on a logarithmic scale. In an encoder (both)
// half of the rows are for later keys; a decoder hides those.
func (m Model) bucket(distance int, both bool) int {
	rows, first := m.Buckets, 0
	if both {
		rows /= 2
		if distance > 0 {
			first = rows
		}
	} else {
		distance = min(distance, 0)
	}
	far, exact := max(distance, -distance), rows/2
	if far < exact {
		return first + far
	}
	log := strictmath.Log(float64(far)/float64(exact)) / strictmath.Log(float64(m.MaxDistance)/float64(exact))
	const margin = 1e-9 // a distance at the border of two buckets belongs to the upper one, however the logarithms round
	return first + min(exact+int(float64(log*float64(rows-exact))+margin), rows-1)
}

// crossAttention is the sublayer at p in which the decoder's x [B, Td, d] attends to the
// encoder's output memory [B, T, d].
func (m Model) crossAttention(p nn.Params, x, memory, padding *Node) *Node {
	y, at := m.norm(p.In("layer_norm"), x), p.In("EncDecAttention")
	q := m.heads(at, "q", y)
	k, v := nn.CrossCache(at, func() (k, v *Node) { return m.heads(at, "k", memory), m.heads(at, "v", memory) })
	return nn.AddResidual(p, nn.Residual{X: x, A: m.attend(at, q, k, v, padding), Cross: true})
}

// heads returns the queries, keys or values [B, H, T, kv] of x [B, T, d].
func (m Model) heads(p nn.Params, name string, x *Node) *Node {
	fan := m.DModel
	if name == "q" {
		fan *= m.DKV // instead of scaling the scores
	}
	return nn.SplitHeads(m.linear(p.In(name), x, m.NumHeads*m.DKV, fan), m.NumHeads)
}

// attend returns the attention's output [B, T, d].
func (m Model) attend(p nn.Params, q, k, v, bias *Node) *Node {
	y := nn.MergeHeads(nn.Attention(q, k, v, bias, 1))
	return m.linear(p.In("o"), y, m.DModel, m.NumHeads*m.DKV)
}
