// Package metrics scores predictions. Its results match scikit-learn for classes and numbers, and sacreBLEU and
// rouge-score for texts.
//
// Everything here is a pure function of true and predicted values. A metric that is not defined,
// such as the precision of a class that was never predicted, is NaN. The type Values omits such metrics.
package metrics

import "math"

// Confusion is a confusion matrix, indexed [true class][predicted class].
type Confusion [][]int

// NewConfusion returns the confusion matrix for n classes, from the class indexes of each example.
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
	F1        float64 // harmonic mean of precision and recall
	Support   int     // examples of this class
}

// Class returns the score of class i.
func (c Confusion) Class(i int) Score { return c.Tally(i).Score() }

// Tally returns how often class i occurs, is predicted, and is predicted correctly.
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

// meanF1 returns the mean F1 of the classes whose F1 is defined.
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
	products := 0.0
	supportSquares := 0.0
	predictedSquares := 0.0

	for i := range c {
		tally := c.Tally(i)
		support := float64(tally.Support)
		predicted := float64(tally.Predicted)

		products += support * predicted
		supportSquares += support * support
		predictedSquares += predicted * predicted
	}

	return (float64(c.Correct())*n - products) / math.Sqrt((n*n-predictedSquares)*(n*n-supportSquares))
}
