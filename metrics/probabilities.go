package metrics

import (
	"cmp"
	"math"
	"slices"
	"sort"
)

// AveragePrecision returns the area under the precision-recall curve, like scikit-learn's
// average_precision_score. It takes the score of each positive example as the threshold, and averages the
// precisions. Random scores give about the fraction of positives. The result is NaN without a positive example.
func AveragePrecision(scores []float64, isPositive []bool) float64 {
	var positives []float64
	for i, yes := range isPositive {
		if yes {
			positives = append(positives, scores[i])
		}
	}
	slices.Sort(positives)

	// Each positive's score is a threshold, and an example is predicted positive if its score is at least that high.
	// reaching[k] counts the examples that pass the k lowest thresholds and no more. So the number of examples that are
	// predicted positive at the threshold positives[k] is the sum of reaching[k+1:].
	reaching := make([]int, len(positives)+1)
	for _, x := range scores {
		reached := sort.Search(len(positives), func(k int) bool { return positives[k] > x })
		reaching[reached]++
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
	excess [15]float64 // each bin's sum of probabilities, minus its number of events that occurred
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
func (c *Calibration) ExpectedError() float64 {
	sum := 0.0
	for _, x := range c.excess {
		sum += math.Abs(x)
	}
	return sum / float64(c.count)
}

// AUC returns the area under the ROC curve: the probability that a positive example has a higher score than a
// negative example. It is NaN unless there are examples of both kinds.
func AUC(scores []float64, isPositive []bool) float64 {
	ranks := ranksOf(scores)
	rankSum := 0.0
	positives := 0
	for i, yes := range isPositive {
		if yes {
			rankSum += ranks[i]
			positives++
		}
	}
	negatives := len(isPositive) - positives

	// This is the Mann-Whitney U statistic: the number of pairs in which the positive example has the higher score.
	pairsWon := rankSum - float64(positives*(positives+1))/2
	return pairsWon / float64(positives*negatives)
}

// ranksOf returns the rank of each number, from 1. Equal numbers have their mean rank.
func ranksOf(x []float64) []float64 {
	order := make([]int, len(x))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int { return cmp.Compare(x[a], x[b]) })

	ranks := make([]float64, len(x))
	for from := 0; from < len(order); {
		// Find the run order[from:to] of equal numbers. Start at from+1: NaN is not equal to itself, so starting at
		// from could give an empty run, and the loop would never end.
		to := from + 1
		for to < len(order) && x[order[to]] == x[order[from]] {
			to++
		}

		for _, i := range order[from:to] {
			ranks[i] = float64(from+1+to) / 2
		}
		from = to
	}
	return ranks
}
