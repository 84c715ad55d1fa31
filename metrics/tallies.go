package metrics

import (
	"math"
	"slices"
)

// Tally counts how often a label, or a type of entity, is predicted and how often it occurs.
type Tally struct {
	Right     int `json:"right"`     // true positives
	Predicted int `json:"predicted"` // true and false positives
	Support   int `json:"support"`   // true positives and false negatives
}

// Add counts one text or span. occurs says whether it really has the label, and predicted whether the model gave it.
func (t *Tally) Add(occurs, predicted bool) {
	if occurs {
		t.Support++
	}
	if predicted {
		t.Predicted++
	}
	if occurs && predicted {
		t.Right++
	}
}

// Score returns precision, recall and F1.
func (t Tally) Score() Score {
	return Score{
		Precision: fraction(t.Right, t.Predicted),
		Recall:    fraction(t.Right, t.Support),
		F1:        fraction(2*t.Right, t.Predicted+t.Support),
		Support:   t.Support,
	}
}

// Tallies has a tally for each label.
type Tallies []Tally

// Add counts one text. For each label, occurs says whether the text really has it, and predicted whether the model gave it.
func (all Tallies) Add(occurs, predicted []bool) {
	for i := range all {
		all[i].Add(occurs[i], predicted[i])
	}
}

// Sum adds up the tallies. The scores of the sum are the micro averages.
func (all Tallies) Sum() (sum Tally) {
	for _, t := range all {
		sum.Right += t.Right
		sum.Predicted += t.Predicted
		sum.Support += t.Support
	}
	return sum
}

// MacroF1 returns the mean F1 of the labels that occur or are predicted, as scikit-learn does with zero_division=nan.
func (all Tallies) MacroF1() float64 {
	sum := 0.0
	n := 0.0
	for _, t := range all {
		if f1 := t.Score().F1; !math.IsNaN(f1) {
			sum += f1
			n++
		}
	}
	return sum / n
}

// BestConstant finds the best baseline that gives all n texts the same set of labels. It returns the indexes of the
// labels in the set with the highest micro F1. The candidates are the k most frequent labels, for each k.
func (all Tallies) BestConstant(n int) (best []int) {
	order := make([]int, len(all))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int { return all[b].Support - all[a].Support })

	answer := Tally{Support: all.Sum().Support}
	bestF1 := 0.0
	for k, i := range order {
		answer.Right += all[i].Support
		answer.Predicted += n
		if f1 := answer.Score().F1; f1 > bestF1 {
			best = order[:k+1]
			bestF1 = f1
		}
	}
	return best
}

// LabelSetLoss returns the loss of one text with several labels: the mean of the labels' binary cross-entropies, in
// nats. hasLabel[i] says whether label i applies to the text.
func LabelSetLoss(logits []float64, hasLabel []bool) (sum float64) {
	for i, z := range logits {
		if hasLabel[i] {
			z = -z
		}
		// This is log(1 + exp(z)) in a form that cannot overflow.
		sum += max(z, 0) + math.Log1p(math.Exp(-math.Abs(z)))
	}
	return sum / float64(len(logits))
}
