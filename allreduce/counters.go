package allreduce

import (
	"encoding/binary"
	"encoding/json"
	"math"
)

// Counters are integers that are added up over all lanes together with the gradient. They
// are never quantized.
type Counters [16]int64

// These constants are the indices of Counters. Index 7 is reserved, and its counter is zero.
const (
	Tokens   = 0 // what the summed gradient is divided by: the number of target tokens, examples or groups
	Examples = 1
	Loss     = 2 // summed loss in units of 2^-20 (FixedPointLoss)
	BadLoss  = 3 // the number of lanes whose loss is not finite; they add 0 to Loss

	// The following counters are set only when a single-label classifier is evaluated.
	Classified = 4 // the number of examples
	Correct    = 5 // the number of examples whose label has the highest logit

	// The following counters are set only by tasks whose loss compares a group of rows, such as a chosen and a rejected
	// answer. Loss and the metrics are then sums over all groups.
	Groups      = 6
	FirstMetric = 8 // from here on, one counter for each extra metric of the task (job.Objective.StepMetrics), scaled like Loss
)

// countersSize is the size of encoded Counters in bytes.
const countersSize = 8 * len(Counters{})

// lossScale is the fixed-point scale of the Loss counter: counter = loss * lossScale.
const lossScale = 1 << 20

// maxFixedPointLoss limits one lane's loss to 2^30, so that the sum over maxLanes lanes cannot overflow an int64.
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

// MeanLoss returns the mean loss per group, c[Loss] / c[Groups], converted back from fixed point. For a task without
// groups, it divides by c[Tokens] instead. It returns 0 if both counts are 0.
func (c Counters) MeanLoss() float64 {
	if c[Groups] != 0 {
		return meanLoss(c[Loss], c[Groups])
	}
	return meanLoss(c[Loss], c[Tokens])
}

// Accuracy returns the fraction of the classified examples that are correct. ok is false if none were classified.
func (c Counters) Accuracy() (accuracy float64, ok bool) {
	if c[Classified] == 0 {
		return 0, false
	}
	return float64(c[Correct]) / float64(c[Classified]), true
}

// Metrics maps names[i] to the mean per group of the counter FirstMetric+i. It returns nil if c[Groups] is 0.
func (c Counters) Metrics(names []string) map[string]float64 {
	if c[Groups] == 0 {
		return nil
	}

	means := map[string]float64{}
	for i, name := range names {
		means[name] = meanLoss(c[FirstMetric+i], c[Groups])
	}
	return means
}

// MarshalJSON encodes the counters as an array. It omits the metrics if c[Groups] is 0, because they are unused.
func (c Counters) MarshalJSON() ([]byte, error) {
	if c[Groups] == 0 {
		return json.Marshal(c[:FirstMetric])
	}
	return json.Marshal(c[:])
}

// meanLoss divides a fixed-point sum by count. It returns 0 if count is 0.
func meanLoss(sum, count int64) float64 {
	if count == 0 {
		return 0
	}
	return float64(sum) / lossScale / float64(count)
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

// appendCanonical appends the counters as they are stored at the end of a Packed: the metrics come first, followed by
// c[:FirstMetric]. The metrics are omitted if c[Groups] is 0.
func (c Counters) appendCanonical(dst []byte) []byte {
	all := c.append(make([]byte, 0, countersSize))
	if c[Groups] != 0 {
		dst = append(dst, all[8*FirstMetric:]...)
	}
	return append(dst, all[:8*FirstMetric]...)
}

// cutCounters is the inverse of appendCanonical. rest is nil if b is too short.
func cutCounters(b []byte) (rest []byte, c Counters) {
	const (
		baseSize    = 8 * FirstMetric
		metricsSize = countersSize - baseSize
	)
	var encoded [countersSize]byte

	if len(b) < baseSize {
		return nil, c
	}
	rest = b[:len(b)-baseSize]
	copy(encoded[:baseSize], b[len(rest):])

	// The counters at the very end tell whether metrics precede them.
	c = parseCounters(encoded[:])
	if c[Groups] == 0 {
		return rest, c
	}

	if len(rest) < metricsSize {
		return nil, c
	}
	metricsStart := len(rest) - metricsSize
	copy(encoded[baseSize:], rest[metricsStart:])
	return rest[:metricsStart], parseCounters(encoded[:])
}
