package nn

import (
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/job/layout"
)

// IgnoreIndex is the label of a token, or the target of a row, that has no loss, as in PyTorch.
const IgnoreIndex = layout.NoLabel

// Sequence is the input of a stack of blocks: rows of distinct tokens, and the index that says which of them form each text (package
// layout). A generation step has one token in each row, and its index has at most Tokens and Depths.
type Sequence struct {
	layout.Index[*Node]
	Side layout.Side

	X         *Node // [B, T, d] embeddings, positions not yet added
	Positions *Node // int32 [B, T]: the Depths, after any keys of prefix tuning

	Encoder  bool // whether this is the input of the encoder of an encoder-decoder model
	Classify bool // whether only a classifier reads the result, so that a model may skip unused tokens
}

// isPacked reports whether a row may hold several texts.
func (s Sequence) isPacked() bool { return s.Side.Texts > 1 }

// isShared reports whether a token may belong to several texts.
func (s Sequence) isShared() bool { return s.Side.Shared > 0 }

// WithVirtualTokens returns s.X with the embeddings [N, d] of prompt tuning in the first N places of each text.
func (s Sequence) WithVirtualTokens(prompt *Node) *Node {
	last := integer(prompt.Graph(), prompt.Shape().Dim(0)-1)
	return Where(LessOrEqual(s.Depths, last), Embedding(prompt, Min(s.Depths, last)), s.X)
}

// textLengths returns the length of each token's text, int32 [B, T]. No token may be shared.
func (s Sequence) textLengths() *Node {
	first := Sub(Iota(s.Depths.Graph(), s.Depths.Shape(), 1), s.Depths)
	return Sub(s.Ends, first)
}

// FirstTokens returns x [B, T, d] at the first token of each text, as [B, E, d], and the sequence of these tokens as queries of
// Attend. No token may be shared.
func (s Sequence) FirstTokens(x *Node) (*Node, Sequence) {
	g := x.Graph()
	dims := s.Last.Shape().Dimensions

	queries := Sequence{Side: s.Side}
	queries.Mask = AddScalar(indices(g, 1, dims...), int32(1))
	queries.Depths = ZerosLike(queries.Mask)
	return Reshape(Poolings["cls"](x, s), dims[0], dims[1], -1), queries
}
