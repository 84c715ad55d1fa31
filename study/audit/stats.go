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

// term is what one record adds to a ratio of two sums. Every number of an audit is such a ratio: false positives by
// negatives, loss by tokens.
type term struct {
	sum, weight float64
	cluster     string // records that are not independent of each other have the same
}

type sample []term

func (s sample) totals() (sum, weight float64) {
	for _, t := range s {
		sum, weight = sum+t.sum, weight+t.weight
	}
	return sum, weight
}

func (s sample) mean() float64 {
	sum, weight := s.totals()
	return sum / weight
}

// pulls has, for each cluster, how far it pulls a ratio up or down (Cochran, Sampling Techniques, 1977, chapter 9).
type pulls struct {
	index map[string]int
	all   []float64
}

func (p *pulls) add(s sample, sign float64) *pulls {
	if p.index == nil {
		p.index = map[string]int{}
	}
	sum, weight := s.totals()
	for _, t := range s {
		if _, known := p.index[t.cluster]; !known {
			p.index[t.cluster], p.all = len(p.all), append(p.all, 0)
		}
		p.all[p.index[t.cluster]] += sign * (t.sum - sum/weight*t.weight) / weight
	}
	return p
}

func (s sample) pulls() []float64 { return new(pulls).add(s, 1).all }

// estimate returns the ratio with its 95 % interval. The sample must not be empty.
func (s sample) estimate(isShare bool) metrics.Estimate {
	mean, pulls := s.mean(), s.pulls()
	margin := metrics.Margin(pulls) * float64(len(pulls))
	if !isShare {
		return metrics.Estimate{Value: mean, Low: mean - margin, High: mean + margin}
	}
	n := len(s)
	if margin < 1e-12 { // nothing shows that the records of a cluster differ
		n, margin = len(pulls), 0
	}
	return metrics.Named(metrics.Accuracy).Around(mean, margin, n)
}

// MinRecords is the number of records that a rate needs, in a group and outside, to be tested.
const MinRecords = 10

func (s sample) isTooSmall() bool { return len(s) < MinRecords || len(s.pulls()) < 2 }

// chance returns the two-sided p-value for equal ratios. It is the larger of two tests' values, because each one fails
// where the other holds: the first allows clusters and unequal variances, the second rare events and skewed numbers.
func chance(a, b sample, isShare bool) float64 {
	if math.Abs(a.mean()-b.mean()) < 1e-12 {
		return 1
	}
	if isShare {
		return max(clusteredT(a, b), fisher(a, b))
	}
	return max(clusteredT(a, b), pooledT(a, b))
}

// clusteredT is a t-test with cluster-robust errors (Liang and Zeger, Biometrika 73, 1986), and with the degrees of
// freedom of the smaller side.
func clusteredT(a, b sample) float64 {
	k := float64(min(len(a.pulls()), len(b.pulls())))
	return twoSided(a.mean()-b.mean(), floats.Norm(new(pulls).add(a, 1).add(b, -1).all, 2)*math.Sqrt(k/(k-1)), k-1)
}

// pooledT is Student's t-test, as if all records had one distribution.
func pooledT(a, b sample) float64 {
	all := slices.Concat(a, b)
	mean, residuals := all.mean(), make([]float64, len(all))
	for i, t := range all {
		residuals[i] = t.sum - mean*t.weight
	}
	_, wa := a.totals()
	_, wb := b.totals()
	return twoSided(a.mean()-b.mean(), stat.StdDev(residuals, nil)*math.Sqrt(float64(len(a))/(wa*wa)+float64(len(b))/(wb*wb)), float64(len(all)-2))
}

func twoSided(difference, standardError, freedom float64) float64 {
	if standardError == 0 {
		return 0
	}
	return 2 * distuv.StudentsT{Sigma: 1, Nu: freedom}.CDF(-math.Abs(difference)/standardError)
}

// fisher is Fisher's exact test for two shares: twice the smaller tail.
func fisher(a, b sample) float64 {
	x, n := a.totals()
	y, m := b.totals()
	choose, below, above := combin.LogGeneralizedBinomial, 0.0, 0.0
	for k := max(0, x+y-m); k <= min(n, x+y); k++ {
		p := math.Exp(choose(n, k) + choose(m, x+y-k) - choose(n+m, x+y))
		below, above = below+p*one(k <= x), above+p*one(k >= x)
	}
	return min(1, 2*min(below, above))
}

// ErrorRate is the probability that an audit of a fair model has any finding, at most.
const ErrorRate = 0.05

// beyondChance returns the tests that hold when all are judged together, the clearest first, with adjusted p-values
// (Holm, Scandinavian Journal of Statistics 6, 1979).
func beyondChance(tests []Finding) (found []Finding) {
	slices.SortStableFunc(tests, func(a, b Finding) int { return cmp.Compare(a.P, b.P) })
	p := 0.0
	for i, t := range tests {
		if p = max(p, t.P*float64(len(tests)-i)); p > ErrorRate {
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
