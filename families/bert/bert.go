// Package bert implements BERT, RoBERTa, DistilBERT and MPNet: their config.json, graph, heads and tensor names.
// It matches Hugging Face's classes ForSequenceClassification, ForTokenClassification, ForMaskedLM and the bare
// Model.
//
// They share one graph, a post-norm encoder. The type family describes their module names and small differences.
//
// Every token attends to all tokens of its text. The second text of a pair has the token type 1.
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

// Hidden returns the last hidden states [B, T, d] of a sequence. For a classifier it returns only the state of each
// text's first token, [B, E, d].
func (m Model) Hidden(p nn.Params, s nn.Sequence) *Node {
	p = p.In(m.family.root)

	positions := AddScalar(s.Positions, int32(m.firstPosition()))
	x := Add(s.X, m.embed(p.In("embeddings", "position_embeddings"), m.MaxPositionEmbeddings, positions))
	if m.TypeVocabSize > 0 {
		x = Add(x, m.embed(p.In("embeddings", "token_type_embeddings"), m.TypeVocabSize, MinScalar(s.Types, int32(m.TypeVocabSize-1))))
	}
	x = m.normalize(p.In("embeddings", "LayerNorm"), x)

	stack := nn.Layers{Count: m.NumHiddenLayers, KVHeads: m.NumAttentionHeads, HeadDim: m.HiddenSize / m.NumAttentionHeads}
	return nn.Blocks(p, stack, func(i int, in []*Node) *Node {
		// A classifier reads only the first tokens, so the last layer skips the others.
		onlyFirst := s.Classify && i == m.NumHiddenLayers-1
		return m.layer(p.In(m.family.layers, i), in[0], s, m.scores(p), onlyFirst)
	}, x)
}

// scores returns the options of attention. p is the root module, below which all layers find one relative position bias.
func (m Model) scores(p nn.Params) nn.Scores {
	scores := nn.Scores{Scale: 1 / math.Sqrt(float64(m.HiddenSize/m.NumAttentionHeads))}
	if !m.family.relativeBias {
		return scores
	}

	bias := nn.RelativeBias{Buckets: 32, MaxDistance: 128, Bidirectional: true}
	table := p.In("encoder", "relative_attention_bias").Weight("weight", nn.Normal(m.InitializerRange), bias.Buckets, m.NumAttentionHeads)
	scores.Bias = func(distances *Node) *Node { return bias.Of(table, distances) }
	return scores
}

func (m Model) normalize(p nn.Params, x *Node) *Node { return nn.LayerNorm(p, x, m.LayerNormEps) }

// layer applies attention and the feed-forward sublayer, each followed by a residual connection and a norm.
// x [B, T, d] is the output of the previous layer. With onlyFirst, the result has only each text's first token.
func (m Model) layer(p nn.Params, x *Node, s nn.Sequence, scores nn.Scores, onlyFirst bool) *Node {
	f := m.family
	attentionNorm := func(x *Node) *Node { return m.normalize(p.In(f.attentionNorm), x) }
	outputNorm := func(x *Node) *Node { return m.normalize(p.In(f.outputNorm), x) }

	x, a := m.attention(p, x, s, scores, onlyFirst)
	x = attentionNorm(nn.AddResidual(p.In(f.attentionBottleneck), nn.Residual{X: x, A: a, Norm: attentionNorm}))

	h := nn.Activate(m.HiddenAct, m.linear(p.In(f.up).As(nn.Up), x, m.IntermediateSize)) // [..., intermediate_size]
	y := m.linear(p.In(f.down).As(nn.Down), h, m.HiddenSize)
	return outputNorm(nn.AddResidual(p.In(f.outputBottleneck), nn.Residual{X: x, A: y, FeedForward: true, Norm: outputNorm}))
}

// attention computes multi-head attention over x [B, T, d]. It also returns the part of x that it has the outputs for.
func (m Model) attention(p nn.Params, x *Node, s nn.Sequence, scores nn.Scores, onlyFirst bool) (queries, y *Node) {
	f := m.family
	d := m.HiddenSize

	queries = x
	var first nn.Sequence
	if onlyFirst {
		queries, first = s.FirstTokens(x)
	}

	project := func(name string, role nn.Role, x *Node) *Node {
		return nn.SplitHeads(m.linear(p.In(name).As(role), x, d), m.NumAttentionHeads)
	}
	q := project(f.query, nn.Query, queries) // [B, H, T or E, hd]
	k := project(f.key, nn.Key, x)
	v := project(f.value, nn.Value, x)

	if onlyFirst {
		y = nn.Attend(p, first, s, q, k, v, scores)
	} else {
		y = nn.SelfAttention(p, s, q, k, v, scores)
	}
	return queries, m.linear(p.In(f.output).As(f.outputRole()), nn.MergeHeads(y), d)
}

func (m Model) linear(p nn.Params, x *Node, out int) *Node {
	return nn.LinearOf(p, x, out, true, m.InitializerRange)
}
