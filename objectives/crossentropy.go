package objectives

import (
	"github.com/gomlx/compute/dtypes"
	"github.com/gomlx/compute/shapes"
	. "github.com/gomlx/gomlx/core/graph"

	"carillon/job/tasks"
)

func init() {
	register(tasks.CausalLM, classLoss)
	register(tasks.MaskedLM, classLoss)
	register(tasks.Seq2SeqLM, classLoss)
	register(tasks.SeqCls, classLoss)
	register(tasks.TokenCls, classLoss)
}

// classLoss is the cross-entropy. With label smoothing ε, its target is (1-ε)·onehot + ε/C (Szegedy et al., 2016,
// https://arxiv.org/abs/1512.00567, section 7). With class weights, an example's whole loss, including the
// smoothing term, is multiplied by the weight of its true class.
func classLoss(in Inputs) *Node {
	sum := func(losses *Node) *Node {
		if in.Counts != nil {
			losses = Mul(losses, ConvertDType(in.Counts, dtypes.Float32))
		}
		return sumByClass(losses, in.Targets, in.ClassWeights)
	}

	nll, _ := negativeLogLikelihood(in.Outputs, in.Targets)
	loss := sum(nll)
	if in.LabelSmoothing == nil {
		return loss
	}

	uniform := sum(Neg(ReduceMean(LogProbabilities(in.Outputs), -1)))
	return Add(Mul(OneMinus(in.LabelSmoothing), loss), Mul(in.LabelSmoothing, uniform))
}

// CrossEntropy returns the summed cross-entropy, each term times the weight of its class:
// logits [..., C], target int32 [...], weights [C] or nil for none.
func CrossEntropy(logits, target *Node, weights []float32) *Node {
	nll, _ := negativeLogLikelihood(logits, target)
	return sumByClass(nll, target, weights)
}

// sumByClass returns Σ weights[target]·loss over the positions whose target is not IgnoreIndex. weights may be nil.
func sumByClass(losses, target *Node, weights []float32) *Node {
	g := losses.Graph()
	if weights != nil {
		table := Const(g, weights)
		class := ExpandDims(Max(target, ZerosLike(target)), -1) // IgnoreIndex becomes class 0, and is masked below.
		losses = Mul(losses, Gather(table, class))
	}

	labeled := GreaterOrEqual(target, ScalarZero(g, dtypes.Int32))
	return ReduceAllSum(Where(labeled, losses, ZerosLike(losses)))
}

// negativeLogLikelihood returns the negative log-likelihood [...] of each class under logits [..., C].
// labeled [...] is false where the class is IgnoreIndex.
func negativeLogLikelihood(logits, class *Node) (nll, labeled *Node) {
	g := logits.Graph()
	dims := logits.Shape().Dimensions

	z := Sub(logits, StopGradient(ReduceAndKeep(logits, ReduceMax, -1)))
	lse := Log(ReduceSum(Exp(z), -1))

	classes := Iota(g, shapes.Make(dtypes.Int32, dims...), len(dims)-1)
	picked := ReduceSum(Where(Equal(classes, ExpandDims(class, -1)), z, ZerosLike(z)), -1)

	labeled = GreaterOrEqual(class, ScalarZero(g, dtypes.Int32))
	return Sub(lse, picked), labeled
}

// LogLikelihood returns the log-probability that logits [..., C] give to each class (int32 [...]). It is 0 where the
// class is IgnoreIndex.
func LogLikelihood(logits, class *Node) *Node {
	nll, labeled := negativeLogLikelihood(logits, class)
	return Where(labeled, Neg(nll), ZerosLike(nll))
}
