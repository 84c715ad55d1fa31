package metrics

import (
	"fmt"
	"math"

	"gonum.org/v1/gonum/stat"
	"gonum.org/v1/gonum/stat/distuv"
)

// Estimate is a score with its 95 % confidence interval.
type Estimate struct {
	Value float64 `json:"value"`
	Low   float64 `json:"low"`
	High  float64 `json:"high"`
}

// Contains reports whether x is in the interval.
func (e Estimate) Contains(x float64) bool { return e.Low <= x && x <= e.High }

// Describe formats an estimate of the metric: "0.9120 (0.8810 to 0.9350)".
func (m Metric) Describe(e Estimate) string {
	return fmt.Sprintf("%s (%s to %s)", m.Format(e.Value), m.Format(e.Low), m.Format(e.High))
}

// JackknifeMargin returns half the width of a statistic's 95 % confidence interval. replicates[i] is the statistic
// computed without block i of the data (Kott, The delete-a-group jackknife, Journal of Official Statistics 17, 2001).
func JackknifeMargin(replicates []float64) float64 {
	return Margin(replicates) * float64(max(0, len(replicates)-1))
}

// Around returns the estimate value ± margin for a score that was measured on n examples.
//
// A proportion, such as an accuracy, gets Wilson's interval instead, which stays between 0 and 1, and has a positive
// width even if all examples are right. That interval assumes independent examples. To allow for correlated ones, n is
// lowered to the number of independent examples that would give the same margin (the effective sample size: Korn and
// Graubard, Survey Methodology 24, 1998). That number may exceed n only for a score with partial credit, such as ROUGE.
func (m Metric) Around(value, margin float64, n int) Estimate {
	if !m.isFraction {
		return m.clip(Estimate{Value: value, Low: value - margin, High: value + margin})
	}

	if margin > 0 && value > 0 && value < 1 {
		effective := math.Round(z95 * z95 * value * (1 - value) / (margin * margin))
		limit := float64(n)
		if m.hasPartialCredit {
			limit = math.MaxInt32
		}
		n = max(1, int(min(limit, effective)))
	}

	low, high := Interval(value, n)
	return Estimate{Value: value, Low: min(low, value), High: max(high, value)}
}

// OverFolds returns the estimate of a cross-validation. pooled is the score of all folds' records together, and folds
// has the score of each fold. The result is pooled, with a wider interval if the folds vary so much that their own
// 95 % margin (Student's t) is larger.
//
// The value is not the mean of the folds' scores, because that would hide a class that occurs in only some of them
// (Forman and Scholz, Apples-to-apples in cross-validation studies, 2010).
func (m Metric) OverFolds(pooled Estimate, folds []float64) Estimate {
	margin := Margin(folds)
	return m.clip(Estimate{
		Value: pooled.Value,
		Low:   min(pooled.Low, pooled.Value-margin),
		High:  max(pooled.High, pooled.Value+margin),
	})
}

// clip limits an interval to the range of the metric.
func (m Metric) clip(e Estimate) Estimate {
	isNeverNegative := m.isFraction || m.Lower || m.OfAnswers
	if isNeverNegative {
		e.Low = max(0, e.Low)
	}

	mayExceedOne := m.Lower || m.Key == BLEU || m.unbounded
	if !mayExceedOne {
		e.High = min(1, e.High)
	}
	return e
}

// Margin returns half the width of the 95 % confidence interval of the mean of x (Student's t). It is 0 for
// fewer than two numbers.
func Margin(x []float64) float64 {
	n := float64(len(x))
	if n < 2 {
		return 0
	}
	return distuv.StudentsT{Sigma: 1, Nu: n - 1}.Quantile(0.975) * stat.StdErr(stat.StdDev(x, nil), n)
}

// SignTestMargin returns the margin of a two-sided sign test on n pairs that have a winner: the wins of one side minus those
// of the other are significant at p = 0.05 if they exceed it. For the examples that only one of two classifiers gets right,
// this is the exact form of McNemar's test (Dietterich, 1998, https://doi.org/10.1162/089976698300017197, section 3.1).
func SignTestMargin(n int) int {
	if n < MinGroups {
		return n
	}

	// Find the most losses that the better side can have.
	coin := distuv.Binomial{N: float64(n), P: 0.5}
	losses := 0
	for 2*coin.CDF(float64(losses+1)) <= 0.05 {
		losses++
	}

	wins := n - losses
	return wins - losses - 1
}

// z95 is the number of standard deviations around the mean that hold 95 % of a normal distribution.
const z95 = 1.959964

// Interval returns the 95 % confidence interval of a proportion, such as an accuracy, that was measured on n
// examples (Wilson, 1927, https://doi.org/10.1080/01621459.1927.10502953).
func Interval(fraction float64, n int) (low, high float64) {
	const z = z95
	if n == 0 {
		return 0, 1
	}

	count := float64(n)
	middle := fraction + z*z/(2*count)
	width := z * math.Sqrt(fraction*(1-fraction)/count+z*z/(4*count*count))
	low = max(0, (middle-width)/(1+z*z/count))
	high = min(1, (middle+width)/(1+z*z/count))
	return low, high
}
