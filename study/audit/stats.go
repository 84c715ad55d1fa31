package audit

import (
	"cmp"
	"math"
	"slices"

	"gonum.org/v1/gonum/floats"
	"gonum.org/v1/gonum/stat"
	"gonum.org/v1/gonum/stat/combin"
	"gonum.org/v1/gonum/stat/distuv"

	"carillon/metrics"
)

// sample is the records of a rate. Every number of an audit is a ratio of two sums.
type sample = metrics.Ratio

func term(sum, weight float64, cluster string) metrics.Term {
	return metrics.Term{Sum: sum, Weight: weight, Cluster: cluster}
}

// estimateFraction is Estimate for a ratio between 0 and 1. The sample must not be empty.
func estimateFraction(s sample) metrics.Estimate {
	e := s.Estimate()
	n := len(s)
	margin := e.High - e.Value
	if margin < 1e-12 { // nothing shows that the records of a cluster differ
		n = len(s.Influence())
		margin = 0
	}
	return metrics.Named(metrics.Accuracy).Around(e.Value, margin, n)
}

// MinRecords is the number of records that a rate needs, in a group and outside, to be tested.
const MinRecords = 10

func isTooSmall(s sample) bool { return len(s) < MinRecords || len(s.Influence()) < 2 }

// pValue returns the two-sided p-value for equal ratios. It is the larger of two tests' values, because each one fails
// where the other holds: the first allows clusters and unequal variances, the second rare events and skewed numbers.
func pValue(a, b sample, isFraction bool) float64 {
	if math.Abs(a.Value()-b.Value()) < 1e-12 {
		return 1
	}
	if isFraction {
		return max(clusteredT(a, b), fisher(a, b))
	}
	return max(clusteredT(a, b), pooledT(a, b))
}

// clusteredT is a t-test with cluster-robust errors (Liang and Zeger, Biometrika 73, 1986), and with the degrees of
// freedom of the smaller side.
func clusteredT(a, b sample) float64 {
	k := float64(min(len(a.Influence()), len(b.Influence())))
	return twoSided(a.Value()-b.Value(), floats.Norm(a.InfluenceOnDifference(b), 2)*math.Sqrt(k/(k-1)), k-1)
}

// pooledT is Student's t-test, as if all records had one distribution.
func pooledT(a, b sample) float64 {
	all := slices.Concat(a, b)
	mean := all.Value()
	residuals := make([]float64, len(all))
	for i, t := range all {
		residuals[i] = t.Sum - mean*t.Weight
	}
	_, wa := a.Totals()
	_, wb := b.Totals()
	standardError := stat.StdDev(residuals, nil) * math.Sqrt(float64(len(a))/(wa*wa)+float64(len(b))/(wb*wb))
	return twoSided(a.Value()-b.Value(), standardError, float64(len(all)-2))
}

func twoSided(difference, standardError, freedom float64) float64 {
	if standardError == 0 {
		return 0
	}
	return 2 * distuv.StudentsT{Sigma: 1, Nu: freedom}.CDF(-math.Abs(difference)/standardError)
}

// fisher is Fisher's exact test for two proportions: twice the smaller tail.
func fisher(a, b sample) float64 {
	x, n := a.Totals()
	y, m := b.Totals()
	choose := combin.LogGeneralizedBinomial
	below := 0.0
	above := 0.0
	for k := max(0, x+y-m); k <= min(n, x+y); k++ {
		p := math.Exp(choose(n, k) + choose(m, x+y-k) - choose(n+m, x+y))
		below += p * one(k <= x)
		above += p * one(k >= x)
	}
	return min(1, 2*min(below, above))
}

// ErrorRate is the probability that an audit of a fair model has any finding, at most.
const ErrorRate = 0.05

// holm returns the tests that are significant when all are judged together, the most significant first, with adjusted p-values
// (Holm, Scandinavian Journal of Statistics 6, 1979).
func holm(tests []Finding) (found []Finding) {
	slices.SortStableFunc(tests, func(a, b Finding) int { return cmp.Compare(a.P, b.P) })
	p := 0.0
	for i, t := range tests {
		p = max(p, t.P*float64(len(tests)-i))
		if p > ErrorRate {
			break
		}
		t.P = p
		found = append(found, t)
	}
	return found
}

func one(is bool) float64 {
	if is {
		return 1
	}
	return 0
}
