package nn

import (
	"github.com/gomlx/compute/dtypes"
	. "github.com/gomlx/gomlx/core/graph"
)

// IgnoreIndex is the label of a token, or the target of a row, that has no loss, as in
// PyTorch.
const IgnoreIndex = -100

// NextTokens returns what a causal model must predict at each position. It shifts labels (int32 [B, T], aligned
// with the inputs as in Hugging Face) to the left by one, and fills the last column with IgnoreIndex.
func NextTokens(labels *Node) *Node {
	dims := labels.Shape().Dimensions
	end := BroadcastToDims(Scalar(labels.Graph(), dtypes.Int32, IgnoreIndex), dims[0], 1)
	if dims[1] == 1 {
		return end
	}
	return Concatenate([]*Node{Slice(labels, AxisRange(), AxisRange(1)), end}, 1)
}

// LastTokens returns the position of each row's last token, int32 [B], or 0 for a row without tokens.
// mask is int32 [B, T], with 0 for padding.
func LastTokens(mask *Node) *Node {
	at := Iota(mask.Graph(), mask.Shape(), 1)
	return ReduceMax(Where(GreaterThan(mask, ZerosLike(mask)), at, ZerosLike(at)), 1)
}
