package metrics

import (
	"math"
	"slices"
	"sort"
)

// AveragePrecision returns the area under the precision-recall curve of scores for a class, as scikit-learn's
// average_precision_score: the mean, over the examples of the class, of the precision among all examples with at least their
// score. Random scores give about the class's frequency. It is NaN if no example is of the class.
func AveragePrecision(scores []float64, of []bool) float64 {
	var positives []float64
	for i, yes := range of {
		if yes {
			positives = append(positives, scores[i])
		}
	}
	slices.Sort(positives)
	reaching := make([]int, len(positives)+1) // [k]: the examples whose score reaches that of exactly k positives
	for _, x := range scores {
		reaching[sort.Search(len(positives), func(k int) bool { return positives[k] > x })]++
	}
	sum := 0.0
	predicted := 0
	for k, x := range slices.Backward(positives) {
		predicted += reaching[k+1]
		below, _ := slices.BinarySearch(positives, x)
		sum += fraction(len(positives)-below, predicted)
	}
	return sum / float64(len(positives))
}

// Calibration compares probabilities with how often their events occur, in 15 bins of equal width.
type Calibration struct {
	excess [15]float64 // of each bin: the sum of its probabilities, less the number of events that occurred
	count  int
}

// Add counts a probability, and whether its event has occurred.
func (c *Calibration) Add(probability float64, occurred bool) {
	bin := min(len(c.excess)-1, int(probability*float64(len(c.excess))))
	c.excess[bin] += probability
	if occurred {
		c.excess[bin]--
	}
	c.count++
}

// ExpectedError returns the expected calibration error (Guo et al. 2017, "On Calibration of Modern Neural Networks",
// equation 3): the mean distance between a bin's probability and its frequency, weighted by the size of the bin.
func (c *Calibration) ExpectedError() (sum float64) {
	for _, x := range c.excess {
		sum += math.Abs(x)
	}
	return sum / float64(c.count)
}
