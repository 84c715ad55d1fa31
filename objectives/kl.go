package objectives

import (
	. "github.com/gomlx/gomlx/core/graph"
)

// KL returns the Kullback-Leibler divergence KL(base ‖ model) [...] in nats, of the logits [..., C] of
// a model and its base: Σ p (log p − log q), with the base's probabilities p and the model's q. It is
// the loss of distillation, less a constant (Hinton et al., 2015, https://arxiv.org/abs/1503.02531).
func KL(logits, base *Node) *Node {
	logP := LogProbabilities(base)
	return ReduceSum(Mul(Exp(logP), Sub(logP, LogProbabilities(logits))), -1)
}

// LogProbabilities returns the log-probabilities [..., C] for logits.
func LogProbabilities(logits *Node) *Node {
	z := Sub(logits, StopGradient(ReduceAndKeep(logits, ReduceMax, -1)))
	return Sub(z, Log(ReduceAndKeep(Exp(z), ReduceSum, -1)))
}

// SumLabeled returns the sum of the losses [...] whose label, int32 [...], is not IgnoreIndex.
func SumLabeled(losses, labels *Node) *Node {
	return ReduceAllSum(Where(GreaterOrEqual(labels, ZerosLike(labels)), losses, ZerosLike(losses)))
}
