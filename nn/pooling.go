package nn

import (
	"github.com/gomlx/compute/dtypes"
	. "github.com/gomlx/gomlx/core/graph"
)

// Poolings reduce hidden states x [B, T, d] to one vector for each text [B·E, d], as the module Pooling of sentence-transformers
// does. The keys are their names in a recipe.
var Poolings = map[string]func(x *Node, s Sequence) *Node{
	"mean": func(x *Node, s Sequence) *Node { return Div(weightedSum(x, s.members())) },
	"cls": func(x *Node, s Sequence) *Node {
		// A text's first token is the earliest that it has.
		tokens := indices(x.Graph(), 2, 1, 1, x.Shape().Dim(1))
		others := MulScalar(ConvertDType(OneMinus(s.members()), dtypes.Int32), int32(x.Shape().Dim(1)))
		return pickRows(x, ReduceMin(Add(tokens, others), -1))
	},
	"last": func(x *Node, s Sequence) *Node { return pickRows(x, s.Last) },
	"max": func(x *Node, s Sequence) *Node {
		bias := MulScalar(OneMinus(s.members()), maskValue)
		return Reshape(ReduceMax(Add(ExpandDims(x, 1), ExpandDims(bias, -1)), 2), -1, x.Shape().Dim(2))
	},
	"weightedmean": func(x *Node, s Sequence) *Node {
		// Token t has the weight t+1 (Muennighoff, 2022, https://arxiv.org/abs/2202.08904).
		return Div(weightedSum(x, Mul(s.members(), OnePlus(s.depthOfEach()))))
	},
	"mean_sqrt_len": func(x *Node, s Sequence) *Node {
		sum, n := weightedSum(x, s.members())
		return Div(sum, Sqrt(n))
	},
	NoPooling: func(x *Node, _ Sequence) *Node { return x },
}

// NoPooling is the pooling that keeps a vector for each token.
const NoPooling = "none"

// members returns float32 [B, E, T], which is 1 where a text has a token: these are the tokens that its last one sees. A text that
// the row lacks has the row's first token, so no text is empty.
func (s Sequence) members() *Node {
	last := ExpandDims(s.Last, -1)
	tokens := indices(last.Graph(), 2, 1, 1, s.Ends.Shape().Dim(1))
	return ConvertDType(LogicalAnd(LessOrEqual(tokens, last), LessThan(last, ExpandDims(s.Ends, 1))), dtypes.Float32)
}

// depthOfEach returns the depths as float32 [B, 1, T].
func (s Sequence) depthOfEach() *Node { return ConvertDType(ExpandDims(s.Depths, 1), dtypes.Float32) }

// weightedSum returns Σ weights·x [B·E, d] and Σ weights [B·E, 1], for x [B, T, d] and weights [B, E, T].
func weightedSum(x, weights *Node) (sum, total *Node) {
	sum = einsum32(weights, x, "bet", "btd", "bed")
	return Reshape(sum, -1, x.Shape().Dim(2)), Reshape(ReduceSum(weights, -1), -1, 1)
}
