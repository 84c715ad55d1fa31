package audit

import (
	"math"

	"gonum.org/v1/gonum/stat/distuv"

	"carillon/metrics"
)

// Gaps holds, for each statistic such as the false positive rate, its highest value among the subgroups minus its
// lowest, whether or not that gap is significant. Unlike the fairlearn library, it ignores subgroups with too few
// records. A statistic is omitted if fewer than two subgroups remain.
type Gaps struct {
	Class         string                      `json:"class,omitempty"`
	Values        map[string]metrics.Estimate `json:"values"`                  // keyed by FalsePositives, EqualizedOdds and so on
	Amplification *float64                    `json:"amplification,omitempty"` // directional bias amplification
}

// The keys of a classifier's fairness metrics in Gaps.Values.
const (
	DemographicParity = "demographic_parity" // fairlearn's demographic_parity_difference
	EqualizedOdds     = "equalized_odds"     // fairlearn's equalized_odds_difference (Hardt et al., 2016)
)

// gaps returns the largest gap in each rate for a class, and the fairness metrics that follow from these gaps.
func (r *Report) gaps(class string) Gaps {
	gaps := Gaps{Class: class, Values: map[string]metrics.Estimate{}}
	for _, t := range r.measures().rates {
		if large := r.large(t.key, class); len(large) > 1 {
			gaps.Values[t.key] = largestGap(large, t.isFraction)
		}
	}

	if parity, ok := gaps.Values[PredictedFraction]; ok {
		gaps.Values[DemographicParity] = parity
	}
	if _, ok := gaps.Values[TrueFraction]; ok {
		gaps.Amplification = new(amplification(r.large(TrueFraction, class), r.large(PredictedFraction, class)))
	}

	fpr, hasFPR := gaps.Values[FalsePositives]
	fnr, hasFNR := gaps.Values[FalseNegatives]
	if hasFPR && hasFNR {
		gaps.Values[EqualizedOdds] = metrics.Estimate{
			Value: max(fpr.Value, fnr.Value),
			Low:   max(fpr.Low, fnr.Low),
			High:  max(fpr.High, fnr.High),
		}
	}
	return gaps
}

// large returns a rate's value for each subgroup that has enough records.
func (r *Report) large(key, class string) (all []Rate) {
	for _, g := range r.Subgroups {
		if x, ok := g.Rate(key, class); ok && !x.TooSmall {
			all = append(all, x)
		}
	}
	return all
}

// largestGap returns the highest rate minus the lowest. The interval of each difference comes from the intervals of
// its two rates (Newcombe, Statistics in Medicine 17, 1998, method 10). The maximum of many noisy differences is
// biased upwards, so the intervals are widened with a Bonferroni correction.
func largestGap(rates []Rate, isFraction bool) (gap metrics.Estimate) {
	pairs := float64(len(rates) * (len(rates) - 1) / 2)
	wider := distuv.UnitNormal.Quantile(0.025/pairs) / distuv.UnitNormal.Quantile(0.025)

	for i, a := range rates {
		for k, b := range rates {
			if i == k {
				continue
			}
			d := a.Value - b.Value
			gap.Value = max(gap.Value, d)
			gap.Low = max(gap.Low, d-wider*math.Hypot(a.Value-a.Low, b.High-b.Value))
			gap.High = max(gap.High, d+wider*math.Hypot(a.High-a.Value, b.Value-b.Low))
		}
	}

	if isFraction {
		gap.High = min(1, gap.High)
	}
	return gap
}

// amplification measures how much the model exaggerates the differences between the subgroups' labels. It is
// BiasAmp A→T of Wang and Russakovsky (Directional Bias Amplification, 2021). truth and predicted hold each
// subgroup's fraction of positives in the labels and in the predictions.
//
// A subgroup whose true fraction is above the overall one contributes predicted - truth, and any other subgroup
// truth - predicted. The result is the mean over the subgroups. It is positive if the model widens the gaps.
func amplification(truth, predicted []Rate) (mean float64) {
	var overall sample
	for _, x := range truth {
		overall = append(overall, term(x.Value*float64(x.Records), float64(x.Records), ""))
	}

	for i, x := range truth {
		direction := -1.0
		if x.Value > overall.Value() {
			direction = 1
		}
		mean += direction * (predicted[i].Value - x.Value) / float64(len(truth))
	}
	return mean
}
