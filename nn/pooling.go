package nn

import (
	"github.com/gomlx/compute/dtypes"
	. "github.com/gomlx/gomlx/core/graph"
)

// Poolings reduce hidden states x [B, T, d] to one vector for each text [B, d], as the module Pooling of
// sentence-transformers does. Padding does not count. The keys are their names in a recipe.
var Poolings = map[string]func(x, mask *Node) *Node{
	"mean": func(x, mask *Node) *Node { return Div(weightedSum(x, isToken(mask))) },
	"cls":  func(x, _ *Node) *Node { return Squeeze(Slice(x, AxisRange(), AxisElem(0)), 1) },
	"last": func(x, mask *Node) *Node { return PickRows(x, LastTokens(mask)) },
	"max": func(x, mask *Node) *Node {
		return ReduceMax(Add(x, ExpandDims(MulScalar(OneMinus(isToken(mask)), -1e9), -1)), 1)
	},
	"weightedmean": func(x, mask *Node) *Node { // token t has the weight t+1 (Muennighoff, 2022, https://arxiv.org/abs/2202.08904)
		token := isToken(mask)
		return Div(weightedSum(x, Mul(token, OnePlus(Iota(x.Graph(), token.Shape(), 1)))))
	},
	"mean_sqrt_len": func(x, mask *Node) *Node {
		sum, n := weightedSum(x, isToken(mask))
		return Div(sum, Sqrt(n))
	},
	NoPooling: func(x, _ *Node) *Node { return x },
}

// NoPooling is the pooling that keeps a vector for each token.
const NoPooling = "none"

// isToken returns 1 for each token and 0 for padding, float32 [B, T].
func isToken(mask *Node) *Node { return ConvertDType(MinScalar(mask, int32(1)), dtypes.Float32) }

// weightedSum returns the sum [B, d] of x [B, T, d] times weights [B, T], and the sum of the weights [B, 1], or 1 for
// a row without tokens.
func weightedSum(x, weights *Node) (sum, total *Node) {
	return ReduceSum(Mul(x, ExpandDims(weights, -1)), 1), ExpandDims(MaxScalar(ReduceSum(weights, 1), float32(1)), -1)
}
