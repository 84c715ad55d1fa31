// Package metrics scores predictions. Its results match scikit-learn for classes and numbers, and sacreBLEU and
// rouge-score for texts.
//
// Everything here is a pure function of true and predicted values. A metric that is not defined,
// such as the precision of a class that was never predicted, is NaN. The type Values omits such metrics.
package metrics

import "math"

// Confusion is a confusion matrix, indexed [true class][predicted class].
type Confusion [][]int

// MaxConfusionClasses is the largest number of classes for which Scores has a confusion matrix, whose size is their square.
const MaxConfusionClasses = 1000

// NewConfusion returns the confusion matrix for n classes, from the class indexes of each example.
func NewConfusion(n int, truth, predicted []int) Confusion {
	c := make(Confusion, n)
	for i := range c {
		c[i] = make([]int, n)
	}

	for i, class := range truth {
		c[class][predicted[i]]++
	}
	return c
}

// Tallies returns how often each class occurs, is predicted, and is predicted correctly.
func (c Confusion) Tallies() Tallies {
	all := make(Tallies, len(c))
	for class, row := range c {
		all[class].Right = row[class]
		for answer, n := range row {
			all[class].Support += n
			all[answer].Predicted += n
		}
	}
	return all
}

// TallyClasses returns the tallies of n classes, from the class indexes of each example.
func TallyClasses(n int, truth, predicted []int) Tallies {
	all := make(Tallies, n)
	for i, class := range truth {
		all[class].Support++
		all[predicted[i]].Predicted++
		if predicted[i] == class {
			all[class].Right++
		}
	}
	return all
}

// Score is how well a class is predicted.
type Score struct {
	Precision float64 // fraction of the predictions of this class that are correct
	Recall    float64 // fraction of the examples of this class that were found
	F1        float64 // harmonic mean of precision and recall
	Support   int     // examples of this class
}

// fraction returns a/b, or NaN if both are 0.
func fraction(a, b int) float64 { return float64(a) / float64(b) }

// Accuracy returns the fraction of correct predictions, if each example has one class.
func (all Tallies) Accuracy() float64 { return all.Sum().Score().Recall }

// Majority returns the first class with the most examples.
func (all Tallies) Majority() (class int) {
	for i, t := range all {
		if t.Support > all[class].Support {
			class = i
		}
	}
	return class
}

// Matthews returns Matthews' correlation coefficient (Gorodkin, 2004,
// https://doi.org/10.1016/j.compbiolchem.2004.09.006): 1 for all right, 0 for no better than chance.
// Each example must have one class.
func (all Tallies) Matthews() float64 {
	sum := all.Sum()
	n := float64(sum.Support)
	products := 0.0
	supportSquares := 0.0
	predictedSquares := 0.0

	for _, tally := range all {
		support := float64(tally.Support)
		predicted := float64(tally.Predicted)

		products += support * predicted
		supportSquares += support * support
		predictedSquares += predicted * predicted
	}

	return (float64(sum.Right)*n - products) / math.Sqrt((n*n-predictedSquares)*(n*n-supportSquares))
}
