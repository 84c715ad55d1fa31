package metrics

import (
	"fmt"
	"math"
)

// Estimate is a score with its 95 % confidence interval.
type Estimate struct {
	Value float64 `json:"value"`
	Low   float64 `json:"low"`
	High  float64 `json:"high"`
}

// Contains reports whether x is in the interval.
func (e Estimate) Contains(x float64) bool { return e.Low <= x && x <= e.High }

// Describe writes an estimate of the metric: "0.9120 (0.8810 to 0.9350)".
func (m Metric) Describe(e Estimate) string {
	return fmt.Sprintf("%s (%s to %s)", m.Format(e.Value), m.Format(e.Low), m.Format(e.High))
}

// JackknifeMargin returns half the width of a statistic's 95 % confidence interval. without are its values when each
// block of the data is left out in turn (Kott, The delete-a-group jackknife, Journal of Official Statistics 17, 2001).
func JackknifeMargin(without []float64) float64 {
	return Margin(without) * float64(max(0, len(without)-1))
}

// Around returns the estimate of a value that was measured on n examples with a margin. A proportion gets Wilson's interval
// for the number of examples that would give this margin, at most n (Korn and Graubard, Survey Methodology 24, 1998): it
// stays between 0 and 1, and is not empty if all examples are right.
func (m Metric) Around(value, margin float64, n int) Estimate {
	if !m.isFraction {
		return m.clip(Estimate{Value: value, Low: value - margin, High: value + margin})
	}
	if margin > 0 && value > 0 && value < 1 {
		n = max(1, int(min(float64(n), math.Round(z95*z95*value*(1-value)/(margin*margin)))))
	}
	low, high := Interval(value, n)
	return Estimate{Value: value, Low: min(low, value), High: max(high, value)}
}

// OverFolds returns the score of all folds' records together, with an interval that is at least as wide as Student's t
// over the folds. The mean of the folds would hide a class that only some of them have (Forman and Scholz, Apples-to-apples
// in cross-validation studies, 2010).
func (m Metric) OverFolds(pooled Estimate, folds []float64) Estimate {
	margin := Margin(folds)
	return m.clip(Estimate{Value: pooled.Value, Low: min(pooled.Low, pooled.Value-margin), High: max(pooled.High, pooled.Value+margin)})
}

// clip ends an interval where the metric's values end.
func (m Metric) clip(e Estimate) Estimate {
	if m.isFraction || m.Lower || m.OfAnswers {
		e.Low = max(0, e.Low)
	}
	if !m.Lower && m.Key != BLEU && !m.unbounded {
		e.High = min(1, e.High)
	}
	return e
}
