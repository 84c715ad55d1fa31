package objectives

import (
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/job/tasks"
	"carillon/nn"
)

func init() {
	register(tasks.MultiLabel, binaryCrossEntropy)
}

// binaryCrossEntropy returns the binary cross-entropy of logits [B, C] for targets int32 [B, C] of 0
// and 1: the mean of each row, summed. Divided by B it is PyTorch's BCEWithLogitsLoss.
// Targets that are IgnoreIndex have no loss.
func binaryCrossEntropy(in Inputs) *Node {
	logits := in.Outputs
	targets := in.Targets

	zero := ZerosLike(logits)
	wrong := Where(GreaterThan(targets, ZerosLike(targets)), Neg(logits), logits) // the logit of the wrong answer
	labeled := GreaterOrEqual(targets, ZerosLike(targets))
	sum := ReduceAllSum(Where(labeled, nn.SoftPlus(wrong), zero))
	return DivScalar(sum, float32(logits.Shape().Dim(1)))
}
