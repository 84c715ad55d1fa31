package nn

import (
	"github.com/gomlx/compute/dtypes"
	. "github.com/gomlx/gomlx/core/graph"
)

// IgnoreIndex is the label of a token, or the target of a row, that has no loss, as in
// PyTorch.
const IgnoreIndex = -100

// NextTokens returns what a causal model must predict at each position: labels int32 [B, T],
// unshifted as in Hugging Face, moved by one.
func NextTokens(labels *Node) *Node {
	dims := labels.Shape().Dimensions
	end := BroadcastToDims(Scalar(labels.Graph(), dtypes.Int32, IgnoreIndex), dims[0], 1)
	if dims[1] == 1 {
		return end
	}
	return Concatenate([]*Node{Slice(labels, AxisRange(), AxisRange(1)), end}, 1)
}

// LastTokens returns the position of the last token of each row, int32 [B], by the mask
// (int32 [B, T], 0 for padding); 0 for a row without tokens.
func LastTokens(mask *Node) *Node {
	at := Iota(mask.Graph(), mask.Shape(), 1)
	return ReduceMax(Where(GreaterThan(mask, ZerosLike(mask)), at, ZerosLike(at)), 1)
}
