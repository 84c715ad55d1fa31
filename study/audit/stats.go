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

// sample holds the data behind a rate, with one term per record. The rate is ΣSum / ΣWeight. Terms with the same
// Cluster come from related records, and are not independent.
type sample = metrics.Ratio

func term(sum, weight float64, cluster string) metrics.Term {
	return metrics.Term{Sum: sum, Weight: weight, Cluster: cluster}
}

// countClusters returns the number of independent observations in a sample. Related records count as one.
func countClusters(s sample) int { return len(s.Influence()) }

// epsilon is the size below which a difference counts as a rounding error.
const epsilon = 1e-12

// estimateFraction returns a proportion with its confidence interval. The sample must not be empty.
func estimateFraction(s sample) metrics.Estimate {
	e := s.Estimate()
	margin := e.High - e.Value
	proportion := metrics.Named(metrics.Accuracy) // Every proportion gets the same kind of interval as an accuracy.

	if margin < epsilon {
		// With zero variance, the correlation within clusters cannot be estimated. Assume the worst, and count each
		// cluster as a single observation.
		return proportion.Around(e.Value, 0, countClusters(s))
	}
	return proportion.Around(e.Value, margin, len(s))
}

// minRecords is the smallest sample that is tested. It applies both to a subgroup and to the remaining records.
const minRecords = 10

func isTooSmall(s sample) bool { return len(s) < minRecords || countClusters(s) < 2 }

// pValue returns the two-sided p-value for the hypothesis that a and b have the same rate. It runs two tests with
// different weaknesses, and to be conservative, returns the larger p-value. The cluster-robust t-test allows for
// related records and unequal variances, but is unreliable for rare events and skewed values. Those are covered by
// the second test: Fisher's exact test for fractions, and Student's t-test for other rates.
func pValue(a, b sample, isFraction bool) float64 {
	if math.Abs(a.Value()-b.Value()) < epsilon {
		return 1
	}
	if isFraction {
		return max(clusteredT(a, b), fisher(a, b))
	}
	return max(clusteredT(a, b), pooledT(a, b))
}

// clusteredT is a t-test with cluster-robust errors (Liang and Zeger, Biometrika 73, 1986). The sample with fewer
// clusters determines the degrees of freedom.
func clusteredT(a, b sample) float64 {
	k := float64(min(countClusters(a), countClusters(b)))
	standardError := floats.Norm(a.InfluenceOnDifference(b), 2) * math.Sqrt(k/(k-1))
	return twoSided(a.Value()-b.Value(), standardError, k-1)
}

// pooledT is Student's t-test, with one variance that is estimated from both samples together.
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
	hitsA, sizeA := a.Totals()
	hitsB, sizeB := b.Totals()
	hits := hitsA + hitsB
	logChoose := combin.LogGeneralizedBinomial

	below := 0.0
	above := 0.0
	for k := max(0, hits-sizeB); k <= min(sizeA, hits); k++ {
		// p is the hypergeometric probability that k of all hits fall into a.
		p := math.Exp(logChoose(sizeA, k) + logChoose(sizeB, hits-k) - logChoose(sizeA+sizeB, hits))
		if k <= hitsA {
			below += p
		}
		if k >= hitsA {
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
