package nn

import (
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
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

// ClassLoss returns the summed cross-entropy, each term times the weight of its class:
// logits [..., C], target int32 [...], weights [C] or nil for none.
func ClassLoss(logits, target *Node, weights []float32) *Node {
	nll, labelled := crossEntropy(logits, target)
	if weights != nil {
		nll = Mul(nll, Gather(Const(logits.Graph(), weights), ExpandDims(Max(target, ZerosLike(target)), -1)))
	}
	return ReduceAllSum(Where(labelled, nll, ZerosLike(nll)))
}

// crossEntropy returns the negative log-likelihood [...] of each class under logits [...,
// C], and which classes are labels (not IgnoreIndex).
func crossEntropy(logits, class *Node) (nll, labelled *Node) {
	g, dims := logits.Graph(), logits.Shape().Dimensions
	z := Sub(logits, StopGradient(ReduceAndKeep(logits, ReduceMax, -1)))
	lse := Log(ReduceSum(Exp(z), -1))
	classes := Iota(g, shapes.Make(dtypes.Int32, dims...), len(dims)-1)
	picked := ReduceSum(Where(Equal(classes, ExpandDims(class, -1)), z, ZerosLike(z)), -1)
	labelled = GreaterOrEqual(class, ScalarZero(g, dtypes.Int32))
	return Sub(lse, picked), labelled
}

// Divergence returns the Kullback-Leibler divergence KL(base ‖ model) [...] in nats, of the logits [..., C] of
// a model and its base: Σ p (log p − log q), with the base's probabilities p and the model's q. It is
// the loss of distillation, less a constant (Hinton et al., 2015, https://arxiv.org/abs/1503.02531).
func Divergence(logits, base *Node) *Node {
	logP := logProbabilities(base)
	return ReduceSum(Mul(Exp(logP), Sub(logP, logProbabilities(logits))), -1)
}

func logProbabilities(logits *Node) *Node {
	z := Sub(logits, StopGradient(ReduceAndKeep(logits, ReduceMax, -1)))
	return Sub(z, Log(ReduceAndKeep(Exp(z), ReduceSum, -1)))
}

// SumLabelled returns the sum of the losses [...] whose label, int32 [...], is not IgnoreIndex.
func SumLabelled(losses, labels *Node) *Node {
	return ReduceAllSum(Where(GreaterOrEqual(labels, ZerosLike(labels)), losses, ZerosLike(losses)))
}

// BinaryLoss returns the binary cross-entropy of logits [B, C] for targets int32 [B, C] of 0
// and 1: the mean of each row, summed. Divided by B it is PyTorch's BCEWithLogitsLoss.
// Targets that are IgnoreIndex have no loss.
func BinaryLoss(logits, targets *Node) *Node {
	zero := ZerosLike(logits)
	wrong := Where(GreaterThan(targets, ZerosLike(targets)), Neg(logits), logits) // the logit of the wrong answer
	top := StopGradient(Max(wrong, zero))
	softplus := Add(top, Log(Add(Exp(Neg(top)), Exp(Sub(wrong, top))))) // its gradient is right at 0, too
	sum := ReduceAllSum(Where(GreaterOrEqual(targets, ZerosLike(targets)), softplus, zero))
	return DivScalar(sum, float32(logits.Shape().Dim(1)))
}

// SquaredLoss returns the summed squared difference between the output [B, 1] and the
// target, an int32 [B] with the bits of a float32. Rows with target IgnoreIndex, whose
// bits are NaN, have no loss.
func SquaredLoss(output, target *Node) *Node {
	y := Reshape(output, target.Shape().Dim(0))
	labelled := NotEqual(target, Scalar(y.Graph(), dtypes.Int32, IgnoreIndex))
	want := Where(labelled, Bitcast(target, dtypes.Float32), ZerosLike(y))
	return ReduceAllSum(Where(labelled, Square(Sub(y, want)), ZerosLike(y)))
}

// LastTokens returns the position of the last token of each row, int32 [B], by the mask
// (int32 [B, T], 0 for padding); 0 for a row without tokens.
func LastTokens(mask *Node) *Node {
	at := Iota(mask.Graph(), mask.Shape(), 1)
	return ReduceMax(Where(GreaterThan(mask, ZerosLike(mask)), at, ZerosLike(at)), 1)
}
