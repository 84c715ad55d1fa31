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

// sample holds a term for each record of a rate. Every rate is a ratio of two sums.
type sample = metrics.Ratio

func term(sum, weight float64, cluster string) metrics.Term {
	return metrics.Term{Sum: sum, Weight: weight, Cluster: cluster}
}

// estimateFraction returns a proportion with its confidence interval. The sample must not be empty.
func estimateFraction(s sample) metrics.Estimate {
	e := s.Estimate()
	n := len(s)
	margin := e.High - e.Value
	if margin < 1e-12 {
		// Without any variance, nothing shows that a cluster's records are independent, so count the clusters.
		n = len(s.Influence())
		margin = 0
	}
	return metrics.Named(metrics.Accuracy).Around(e.Value, margin, n)
}

// minRecords is the number of records that a rate needs, in a subgroup and outside, to be tested.
const minRecords = 10

func isTooSmall(s sample) bool { return len(s) < minRecords || len(s.Influence()) < 2 }

// pValue returns the two-sided p-value for equal ratios. It takes the larger p-value of two complementary tests:
// clusteredT handles clusters and unequal variances, and the other test handles rare events and skewed values.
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
	standardError := floats.Norm(a.InfluenceOnDifference(b), 2) * math.Sqrt(k/(k-1))
	return twoSided(a.Value()-b.Value(), standardError, k-1)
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
		if k <= x {
			below += p
		}
		if k >= x {
			above += p
		}
	}
	return min(1, 2*min(below, above))
}

// errorRate is the family-wise error rate: the maximum probability that an audit of a fair model has a finding.
const errorRate = 0.05

// holm applies the Holm-Bonferroni correction (Holm, Scandinavian Journal of Statistics 6, 1979). It returns the
// significant tests with their adjusted p-values, the most significant first.
func holm(tests []Finding) (found []Finding) {
	slices.SortStableFunc(tests, func(a, b Finding) int { return cmp.Compare(a.P, b.P) })

	p := 0.0
	for i, t := range tests {
		p = max(p, t.P*float64(len(tests)-i))
		if p > errorRate {
			break
		}
		t.P = p
		found = append(found, t)
	}
	return found
}

// indicator returns 1 for true, and 0 for false.
func indicator(is bool) float64 {
	if is {
		return 1
	}
	return 0
}
