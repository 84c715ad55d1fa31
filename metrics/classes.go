// Package metrics computes how good predictions are, with the numbers of the libraries that people
// know: scikit-learn for classes and numbers, sacreBLEU and rouge-score for texts.
//
// Everything here is a pure function of true and predicted values. A metric that is not defined,
// such as the precision of a class that was never predicted, is NaN. Scores leaves it out.
package metrics

import (
	"cmp"
	"math"
	"slices"
)

// Confusion counts a classifier's answers: [true class][predicted class].
type Confusion [][]int

// NewConfusion returns the counts for n classes.
func NewConfusion[T int | float64](n int, truth, predicted []T) Confusion {
	c := make(Confusion, n)
	for i := range c {
		c[i] = make([]int, n)
	}
	for i, class := range truth {
		c[int(class)][int(predicted[i])]++
	}
	return c
}

// Score is how well a class is predicted.
type Score struct {
	Precision float64 // fraction of the predictions of this class that are correct
	Recall    float64 // fraction of the examples of this class that were found
	F1        float64 // harmonic mean of the two
	Support   int     // examples of this class
}

// Class returns the score of class i.
func (c Confusion) Class(i int) Score { return c.Tally(i).Score() }

// Tally returns the counts of class i against the rest.
func (c Confusion) Tally(i int) Tally {
	t := Tally{Right: c[i][i]}
	for k := range c {
		t.Predicted += c[k][i]
		t.Support += c[i][k]
	}
	return t
}

// fraction returns a/b, or NaN if both are 0.
func fraction(a, b int) float64 { return float64(a) / float64(b) }

// Examples returns the number of examples.
func (c Confusion) Examples() (n int) {
	for i := range c {
		n += c.Class(i).Support
	}
	return n
}

// Correct returns the number of correct predictions.
func (c Confusion) Correct() (n int) {
	for i := range c {
		n += c[i][i]
	}
	return n
}

// Accuracy returns the fraction of correct predictions.
func (c Confusion) Accuracy() float64 { return fraction(c.Correct(), c.Examples()) }

// Majority returns the class with the most examples, and their fraction: the accuracy of always answering
// that class.
func (c Confusion) Majority() (class int, accuracy float64) {
	for i := range c {
		if c.Class(i).Support > c.Class(class).Support {
			class = i
		}
	}
	return class, fraction(c.Class(class).Support, c.Examples())
}

// MacroF1 returns the mean F1 of the classes that occur or are predicted: rare ones count as much as common ones.
func (c Confusion) MacroF1() float64 { return meanF1(len(c), c.Class) }

// meanF1 returns the mean of the classes' F1, as far as they are defined.
func meanF1(classes int, scoreOf func(class int) Score) float64 {
	sum := 0.0
	n := 0.0
	for i := range classes {
		if f1 := scoreOf(i).F1; !math.IsNaN(f1) {
			sum += f1
			n++
		}
	}
	return sum / n
}

// Matthews returns Matthews' correlation coefficient (Gorodkin, 2004,
// https://doi.org/10.1016/j.compbiolchem.2004.09.006): 1 for all right, 0 for no better than chance.
func (c Confusion) Matthews() float64 {
	n := float64(c.Examples())
	agreed := 0.0
	truths := 0.0
	answers := 0.0
	for i := range c {
		tally := c.Tally(i)
		t := float64(tally.Support)
		p := float64(tally.Predicted)
		agreed += t * p
		truths += t * t
		answers += p * p
	}
	return (float64(c.Correct())*n - agreed) / math.Sqrt((n*n-answers)*(n*n-truths))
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
	return max(0, (middle-width)/(1+z*z/count)), min(1, (middle+width)/(1+z*z/count))
}

// AUC returns the area under the ROC curve of scores for a class: the probability that an example of the
// class has a higher score than another one. It is NaN if all or none are of the class.
func AUC(scores []float64, of []bool) float64 {
	ranks := ranksOf(scores)
	sum := 0.0
	n := 0
	for i, yes := range of {
		if yes {
			sum += ranks[i]
			n++
		}
	}
	return (sum - float64(n*(n+1))/2) / float64(n*(len(of)-n))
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
		to := from + 1 // NaN is not equal to itself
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
