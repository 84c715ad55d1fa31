package linear

import (
	"math"

	"gonum.org/v1/gonum/floats"
)

// targets are what a model must predict for each row.
type targets interface {
	len() int
	// outputs is the number of weight vectors.
	outputs() int
	// loss returns the loss of row i with scores s, and replaces s by the gradient.
	loss(i int, s []float64) float64
	// curvature is an upper bound of the second derivative of a row's loss.
	curvature() float64
	// subset returns the targets of some rows.
	subset(at []int) targets
}

// Weights say how much a row of each class counts, like scikit-learn's class_weight. nil gives every class the weight 1.
type Weights []float64

// total returns the summed weight of rows with these labels.
func (w Weights) total(labels ...int) (sum float64) {
	if len(w) == 0 {
		return float64(len(labels))
	}
	for _, label := range labels {
		sum += w[label]
	}
	return sum
}

// classes are labels in [0, n).
type classes struct {
	labels  []int
	n       int
	weights Weights
}

func (y classes) len() int           { return len(y.labels) }
func (y classes) outputs() int       { return Outputs(y.n) }
func (y classes) curvature() float64 { return 0.25 }
func (y classes) subset(at []int) targets {
	return classes{labels: pick(y.labels, at), n: y.n, weights: y.weights}
}

// loss is the negative log-likelihood of the label, times the weight of its class.
func (y classes) loss(i int, s []float64) float64 {
	loss := labelLoss(y.labels[i], s)
	weight := y.weights.total(y.labels[i])
	floats.Scale(weight, s)
	return weight * loss
}

// labelLoss returns the negative log-likelihood of a label, and replaces s by the gradient.
func labelLoss(label int, s []float64) float64 {
	if len(s) == 1 {
		return binaryLoss(label, s)
	}

	norm := floats.LogSumExp(s)
	loss := norm - s[label]
	for k, v := range s {
		s[k] = math.Exp(v - norm)
	}
	s[label]--
	return loss
}

// binaryLoss returns the logistic loss of a label that is 0 or 1. s[0] is the logit of class 1, and is replaced by
// its gradient.
func binaryLoss(label int, s []float64) float64 {
	margin := s[0]
	if label == 0 {
		margin = -margin
	}

	e := math.Exp(-math.Abs(margin))
	other := 1 / (1 + e) // the probability of the class that is not the label
	if margin > 0 {
		other = e / (1 + e)
	}

	s[0] = other
	if label == 1 {
		s[0] = -other
	}
	return max(-margin, 0) + math.Log1p(e)
}

// labelSets say for each row which of n labels it has.
type labelSets struct {
	sets [][]bool
	n    int
}

func (y labelSets) len() int                { return len(y.sets) }
func (y labelSets) outputs() int            { return y.n }
func (y labelSets) curvature() float64      { return 0.25 }
func (y labelSets) subset(at []int) targets { return labelSets{sets: pick(y.sets, at), n: y.n} }

// loss is the sum of the labels' negative log-likelihoods.
func (y labelSets) loss(i int, s []float64) (sum float64) {
	for k, has := range y.sets[i] {
		class := 0
		if has {
			class = 1
		}
		sum += binaryLoss(class, s[k:k+1])
	}
	return sum
}

// numbers are the targets of a regression.
type numbers []float64

func (y numbers) len() int                { return len(y) }
func (y numbers) outputs() int            { return 1 }
func (y numbers) curvature() float64      { return 2 }
func (y numbers) subset(at []int) targets { return numbers(pick(y, at)) }

// loss is the squared error.
func (y numbers) loss(i int, s []float64) float64 {
	d := s[0] - y[i]
	s[0] = 2 * d
	return d * d
}

// pick returns the elements of x with the given indices.
func pick[T any](x []T, at []int) []T {
	picked := make([]T, len(at))
	for k, i := range at {
		picked[k] = x[i]
	}
	return picked
}
