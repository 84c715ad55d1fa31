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
		bias := MulScalar(OneMinus(isToken(mask)), -1e9)
		return ReduceMax(Add(x, ExpandDims(bias, -1)), 1)
	},
	"weightedmean": func(x, mask *Node) *Node {
		// Token t has the weight t+1 (Muennighoff, 2022, https://arxiv.org/abs/2202.08904).
		token := isToken(mask)
		weights := Mul(token, OnePlus(Iota(x.Graph(), token.Shape(), 1)))
		return Div(weightedSum(x, weights))
	},
	"mean_sqrt_len": func(x, mask *Node) *Node {
		sum, n := weightedSum(x, isToken(mask))
		return Div(sum, Sqrt(n))
	},
	NoPooling: func(x, _ *Node) *Node { return x },
}

// PoolSegment applies one of Poolings to one text of each packed row, as if that text were alone. Segments count from 1.
func PoolSegment(pooling string, x *Node, s Sequence, segment int32) *Node {
	mask := ConvertDType(Equal(s.Mask, Const(x.Graph(), segment)), dtypes.Int32)

	// These two poolings depend on positions within the text, which need not begin at the start of the row.
	switch pooling {
	case "cls":
		isFirst := Mul(isToken(mask), OneMinus(isToken(s.Positions)))
		return Div(weightedSum(x, isFirst))
	case "weightedmean":
		weights := Mul(isToken(mask), OnePlus(ConvertDType(s.Positions, dtypes.Float32)))
		return Div(weightedSum(x, weights))
	}
	return Poolings[pooling](x, mask)
}

// NoPooling is the pooling that keeps a vector for each token.
const NoPooling = "none"

// isToken returns 1 for each token and 0 for padding, float32 [B, T].
func isToken(mask *Node) *Node { return ConvertDType(MinScalar(mask, int32(1)), dtypes.Float32) }

// weightedSum returns Σ weights·x [B, d] and Σ weights [B, 1], for x [B, T, d] and weights [B, T]. The second sum
// is at least 1, so that it can be a divisor even for a row without tokens.
func weightedSum(x, weights *Node) (sum, total *Node) {
	sum = ReduceSum(Mul(x, ExpandDims(weights, -1)), 1)
	total = ExpandDims(MaxScalar(ReduceSum(weights, 1), float32(1)), -1)
	return sum, total
}
