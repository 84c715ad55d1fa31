// Package bert implements BERT, RoBERTa, DistilBERT and MPNet: their config.json, graph, heads and tensor names.
// It matches Hugging Face's classes ForSequenceClassification, ForTokenClassification, ForMaskedLM and the bare
// Model.
//
// They share one graph, a post-norm encoder. The type family describes their module names and small differences.
//
// Every token attends to all tokens of its row. nn.Sequence.Mask also carries the token type IDs: it is 0 for
// padding, 1 for the first text of a pair (type 0), and 2 for the second (type 1). The position of a token is the
// number of tokens before it, which matches Hugging Face if the padding is on the right.
//
// Parameters are declared where the graph uses them, not in a separate list. A configuration
// with an unsupported feature (relative positions, a decoder, an unknown activation) is
// refused, and the error names the field. DistilBERT's sinusoidal_pos_embds is ignored, because
// it only says how the stored position embeddings were initialized.
package bert

import (
	"math"

	. "github.com/gomlx/gomlx/core/graph"

	"carillon/nn"
)

// Model builds the graph of a configuration.
type Model struct {
	Config
	nn.Traits
	family family
}

func (m Model) traits() nn.Traits {
	f := m.family
	words := nn.Tokens{
		Table:  f.root + ".embeddings.word_embeddings",
		LMHead: f.decoder,
		Vocab:  m.VocabSize,
		Width:  m.HiddenSize,
		Std:    m.InitializerRange,
		Tied:   m.TieWordEmbeddings,
	}

	names := nn.Names{Root: f.root, Below: []string{"embeddings", "encoder", "transformer", "pooler"}, Unused: f.unused}
	if f.decoder != f.decoderBias {
		names.Copies = map[string]string{f.decoder + ".bias": f.decoderBias + ".bias"}
	}

	t := nn.Traits{
		Context:   m.MaxPositionEmbeddings - m.firstPosition(),
		Depth:     m.NumHiddenLayers,
		Heads:     m.NumAttentionHeads,
		Bare:      len(m.Architectures) == 0 || m.Head.Bare(),
		OtherHead: m.Head.Other(),
		TokenHead: "classifier",
		Pooler:    f.pooler,
		Tokens:    words,
		Names:     names,
		ScoreBias: true,
	}
	if f.relativeBias {
		t.NoPrefix = nn.NoCacheInTransformers
	}
	return t
}

// firstPosition returns the row of the position embeddings for the first token.
func (m Model) firstPosition() int {
	if m.family.positionsAfterPad {
		return m.PadTokenID + 1
	}
	return 0
}

// embed looks up ids in the embedding table [rows, d] at p.
func (m Model) embed(p nn.Params, rows int, ids *Node) *Node {
	return nn.EmbeddingOf(p, p.Weight("weight", nn.Normal(m.InitializerRange), rows, m.HiddenSize), ids)
}

// Hidden returns the last hidden states [B, T, d] of a sequence. For a classifier it returns only the first
// token's state [B, 1, d].
func (m Model) Hidden(p nn.Params, s nn.Sequence) *Node {
	p = p.In(m.family.root)

	positions := AddScalar(s.Positions, int32(m.firstPosition()))
	x := Add(s.X, m.embed(p.In("embeddings", "position_embeddings"), m.MaxPositionEmbeddings, positions))
	if m.TypeVocabSize > 0 {
		x = Add(x, m.embed(p.In("embeddings", "token_type_embeddings"), m.TypeVocabSize, m.tokenTypes(s)))
	}
	x = m.normalize(p.In("embeddings", "LayerNorm"), x)

	stack := nn.Layers{Count: m.NumHiddenLayers, KVHeads: m.NumAttentionHeads, HeadDim: m.HiddenSize / m.NumAttentionHeads}
	return nn.Blocks(p, stack, func(i int, in []*Node) *Node {
		allTokens := in[0]

		// A classifier reads only the first token, so the last layer skips the others.
		neededTokens := allTokens
		if s.Classify && i == m.NumHiddenLayers-1 {
			neededTokens = Slice(allTokens, AxisRange(), AxisRange(0, 1))
		}

		positionBias := m.positionBias(p, neededTokens, allTokens)
		return m.layer(p.In(m.family.layers, i), neededTokens, allTokens, positionBias, s)
	}, x)
}

// positionBias returns the relative position bias [1, H, T or 1, T], or nil if the family has none. It has a row
// for each query token in x, which may be only the first token, and a column for each key token in allTokens.
func (m Model) positionBias(p nn.Params, x, allTokens *Node) *Node {
	if !m.family.relativeBias {
		return nil
	}

	bias := nn.RelativeBias{Buckets: 32, MaxDistance: 128, Bidirectional: true}
	t := allTokens.Shape().Dim(1)
	table := p.In("encoder", "relative_attention_bias").Weight("weight", nn.Normal(m.InitializerRange), bias.Buckets, m.NumAttentionHeads)
	return bias.Of(table, SliceAxis(nn.Distances(p, t, t), 1, AxisRange(0, x.Shape().Dim(1))))
}

// tokenTypes returns the token type IDs, int32 [B, T]. Padding has type 0. In packed rows, all tokens have type 0.
func (m Model) tokenTypes(s nn.Sequence) *Node {
	if s.Packed {
		return ZerosLike(s.Mask)
	}

	last := int32(m.TypeVocabSize - 1)
	return MinScalar(MaxScalar(AddScalar(s.Mask, int32(-1)), int32(0)), last)
}

func (m Model) normalize(p nn.Params, x *Node) *Node { return nn.LayerNorm(p, x, m.LayerNormEps) }

// layer applies attention and the feed-forward sublayer, each followed by a residual connection and a norm.
// allTokens [B, T, d] is the output of the previous layer. x holds the tokens whose output is needed: it is either
// allTokens itself, or only the first token [B, 1, d].
func (m Model) layer(p nn.Params, x, allTokens, positionBias *Node, s nn.Sequence) *Node {
	f := m.family
	attentionNorm := func(x *Node) *Node { return m.normalize(p.In(f.attentionNorm), x) }
	outputNorm := func(x *Node) *Node { return m.normalize(p.In(f.outputNorm), x) }

	a := m.attention(p, x, allTokens, positionBias, s)
	x = attentionNorm(nn.AddResidual(p.In(f.attentionBottleneck), nn.Residual{X: x, A: a, Norm: attentionNorm}))

	h := nn.Activate(m.HiddenAct, m.linear(p.In(f.up).As(nn.Up), x, m.IntermediateSize)) // [..., intermediate_size]
	y := m.linear(p.In(f.down).As(nn.Down), h, m.HiddenSize)
	return outputNorm(nn.AddResidual(p.In(f.outputBottleneck), nn.Residual{X: x, A: y, FeedForward: true, Norm: outputNorm}))
}

// attention computes multi-head attention, with queries from x [B, T or 1, d], and keys and values from allTokens [B, T, d].
func (m Model) attention(p nn.Params, x, allTokens, positionBias *Node, s nn.Sequence) *Node {
	f := m.family
	d := m.HiddenSize
	t := allTokens.Shape().Dim(1)

	project := func(name string, role nn.Role, x *Node) *Node {
		return nn.SplitHeads(m.linear(p.In(name).As(role), x, d), m.NumAttentionHeads)
	}
	q := project(f.query, nn.Query, x) // [B, H, T or 1, hd]
	k := project(f.key, nn.Key, allTokens)
	v := project(f.value, nn.Value, allTokens)
	k, v = nn.SelfCache(p, k, v)

	bias := nn.PaddingMask(s, k.Shape().Dim(2)-t)
	if positionBias != nil {
		bias = Add(bias, positionBias)
	}

	y := nn.Attention(q, k, v, bias, 1/math.Sqrt(float64(d/m.NumAttentionHeads)))
	return m.linear(p.In(f.output).As(f.outputRole()), nn.MergeHeads(y), d)
}

func (m Model) linear(p nn.Params, x *Node, out int) *Node {
	return nn.LinearOf(p, x, out, true, m.InitializerRange)
}
