package predict

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"

	"gonum.org/v1/gonum/floats"

	"carillon/data/schema"
)

// classPredictor predicts one class for a text.
type classPredictor struct{ withHead }

func (classPredictor) decode(_ schema.Input, logits []float64, labels []string) Prediction {
	sum := floats.LogSumExp(logits)
	p := make([]float64, len(logits))
	for i, x := range logits {
		p[i] = math.Exp(x - sum)
	}
	return Prediction{Class: labels[floats.MaxIdx(logits)], Probabilities: p, Outputs: logits}
}

// decide predicts the second of two classes if its log-odds exceed cutoff, and otherwise the first class.
func (classPredictor) decide(p *Prediction, labels []string, cutoff float64) {
	p.Class = labels[0]
	if p.Outputs[1]-p.Outputs[0] > cutoff {
		p.Class = labels[1]
	}
}

func (classPredictor) describe(p Prediction, labels []string) string {
	return fmt.Sprintf("%s (%.4f)", p.Class, p.ofClass(labels))
}

func (classPredictor) fields(p Prediction, labels []string) []Field {
	each := p.byLabel(labels)
	return []Field{
		{Name: "prediction", Value: p.Class},
		{Name: "probability", Value: each[p.Class]},
		{Name: "probabilities", Value: labelColumns{each: each}},
	}
}

// ofClass returns the probability of the predicted class.
func (p Prediction) ofClass(labels []string) float64 {
	return p.Probabilities[slices.Index(labels, p.Class)]
}

// labelSetPredictor predicts any number of labels for a text.
type labelSetPredictor struct{ withHead }

func (labelSetPredictor) decode(_ schema.Input, logits []float64, _ []string) Prediction {
	p := Prediction{Outputs: logits}
	for _, x := range logits {
		p.Probabilities = append(p.Probabilities, 1/(1+math.Exp(-x)))
	}
	return p
}

func (labelSetPredictor) decide(p *Prediction, labels []string, cutoff float64) {
	p.Labels = []string{}
	for i, x := range p.Outputs {
		if x > cutoff {
			p.Labels = append(p.Labels, labels[i])
		}
	}
}

func (labelSetPredictor) describe(p Prediction, labels []string) string {
	var all []string
	for i, isPredicted := range Among(labels, p.Labels) {
		if isPredicted {
			all = append(all, fmt.Sprintf("%s (%.4f)", labels[i], p.Probabilities[i]))
		}
	}
	return listOrNone(all)
}

func (labelSetPredictor) fields(p Prediction, labels []string) []Field {
	return []Field{
		{Name: "prediction", Value: p.Labels},
		{Name: "probabilities", Value: labelColumns{inCSV: labels, each: p.byLabel(labels)}},
	}
}

// byLabel returns the probability of each label.
func (p Prediction) byLabel(labels []string) map[string]json.Number {
	each := map[string]json.Number{}
	for i, label := range labels {
		each[label] = Rounded(p.Probabilities[i])
	}
	return each
}

// ClassOf returns the index of a label, or -1. It ignores case if there is no exact match.
func ClassOf(label string, labels []string) int {
	if i := slices.Index(labels, label); i >= 0 {
		return i
	}
	return slices.IndexFunc(labels, func(name string) bool { return strings.EqualFold(name, label) })
}

// Among returns a multi-hot vector, whose element i says whether labels[i] is in the subset.
func Among(labels, subset []string) []bool {
	members := make(map[string]bool, len(subset))
	for _, label := range subset {
		members[label] = true
	}

	isMember := make([]bool, len(labels))
	for i, label := range labels {
		isMember[i] = members[label]
	}
	return isMember
}

func listOrNone(all []string) string { return cmp.Or(strings.Join(all, ", "), "(none)") }
