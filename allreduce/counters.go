package allreduce

import (
	"encoding/binary"
	"math"
)

// Counters are integers that are added up over all lanes together with the gradient. They
// are never rounded.
type Counters [8]int64

// The indices of Counters. Those from 6 on are reserved and zero.
const (
	Tokens   = 0 // tokens with loss
	Examples = 1
	Loss     = 2 // summed loss in units of 2^-20 (FixedPointLoss)
	BadLoss  = 3 // lanes whose loss is not finite; they add 0 to Loss
	// An evaluation may also have Tokens and Loss of some training examples (job.Spec.EvaluatesTrainingLoss).
	TrainingTokens = 4
	TrainingLoss   = 5
)

// countersSize is the size of encoded Counters in bytes.
const countersSize = 8 * len(Counters{})

// lossScale is a loss of 1 in the units of Loss.
const lossScale = 1 << 20

// maxFixedPointLoss limits one lane's loss to 2^30, so that the sum of MaxLanes cannot
// overflow.
const maxFixedPointLoss = 1 << 50

// FixedPointLoss converts one lane's summed loss to an integer: loss * 2^20, rounded to
// even and limited to ±2^50. A loss that is not finite gives 0.
func FixedPointLoss(loss float32) int64 {
	x := math.RoundToEven(float64(loss) * lossScale)
	if math.IsNaN(x) || math.IsInf(x, 0) {
		return 0
	}
	return int64(max(-maxFixedPointLoss, min(maxFixedPointLoss, x)))
}

// AddLoss adds one lane's summed loss to Loss, or counts it in BadLoss if it is not finite.
func (c *Counters) AddLoss(loss float32) {
	if exponent(loss) == notFinite {
		c[BadLoss]++
	}
	c[Loss] += FixedPointLoss(loss)
}

// MeanLoss returns the loss per token; 0 if there are no tokens.
func (c Counters) MeanLoss() float64 { return meanLoss(c[Loss], c[Tokens]) }

// MeanTrainingLoss is MeanLoss for the training examples of an evaluation.
func (c Counters) MeanTrainingLoss() float64 { return meanLoss(c[TrainingLoss], c[TrainingTokens]) }

func meanLoss(sum, tokens int64) float64 {
	if tokens == 0 {
		return 0
	}
	return float64(sum) / lossScale / float64(tokens)
}

// Add adds another node's counters.
func (c *Counters) Add(other Counters) {
	for i, n := range other {
		c[i] += n
	}
}

// append encodes the counters, little-endian.
func (c Counters) append(dst []byte) []byte {
	for _, n := range c {
		dst = binary.LittleEndian.AppendUint64(dst, uint64(n))
	}
	return dst
}

// parseCounters reads the counters at the start of b, which has at least countersSize
// bytes.
func parseCounters(b []byte) (c Counters) {
	for i := range c {
		c[i] = int64(binary.LittleEndian.Uint64(b[8*i:]))
	}
	return c
}
