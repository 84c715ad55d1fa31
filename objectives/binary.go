package objectives

import (
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/job/tasks"
	"carillon/nn"
)

func init() {
	register(tasks.MultiLabel, binaryCrossEntropy)
}

// binaryCrossEntropy returns the binary cross-entropy of logits [B, C] and targets int32 [B, C] that are 0 or 1. It
// averages over the classes and sums over the rows, so it equals B times PyTorch's BCEWithLogitsLoss. Targets that
// are IgnoreIndex have no loss.
func binaryCrossEntropy(in Inputs) *Node {
	logits := in.Outputs
	targets := in.Targets

	// The loss is softplus(-logit) for the target 1, and softplus(logit) for the target 0.
	zero := ZerosLike(logits)
	signed := Where(GreaterThan(targets, ZerosLike(targets)), Neg(logits), logits)
	labeled := GreaterOrEqual(targets, ZerosLike(targets))
	sum := ReduceAllSum(Where(labeled, nn.SoftPlus(signed), zero))
	return DivScalar(sum, float32(logits.Shape().Dim(1)))
}
