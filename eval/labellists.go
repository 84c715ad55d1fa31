package eval

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"carillon/data/schema"
	"carillon/job"
	"carillon/metrics"
)

// evaluateLabelLists predicts the labels of multi_label and token_cls.
func (m *Model) evaluateLabelLists(ctx context.Context, r *Result) error {
	var inputs []schema.Input
	for _, o := range r.measured() {
		x := o.Example
		if o.labels, o.LeftOut = m.ownLabels(x.Labels); o.LeftOut == "" {
			inputs = append(inputs, schema.Input{Text: x.Text, Text2: x.Text2, Words: x.Words, Record: x.Record})
		}
	}
	predictions, err := m.classify(ctx, inputs)
	if err != nil {
		return err
	}
	for i, o := range r.measured() {
		if o.Prediction = predictions[i]; m.Task.Output() == job.TokenClasses {
			o.Loss, o.Tokens = m.wordsLoss(o), len(o.labels)
		} else {
			o.Loss, o.Tokens = metrics.LabelSetLoss(o.Prediction.outputs, among(m.Labels, o.labels)), 1
		}
	}
	return nil
}

// ownLabels returns Outcome.labels for an example's, or why the example is left out.
func (m *Model) ownLabels(labels []string) (own []string, leftOut string) {
	for _, label := range labels {
		class := m.classOf(label)
		if class < 0 {
			return nil, fmt.Sprintf("the model has no label %q", label)
		}
		own = append(own, m.Labels[class])
	}
	if m.Task.Output() == job.ClassSet {
		own = slices.DeleteFunc(slices.Clone(m.Labels), func(label string) bool { return !slices.Contains(own, label) })
	}
	return own, ""
}

// among says for each of all labels whether it is one of some.
func among(all, some []string) []bool {
	has := make([]bool, len(all))
	for i, label := range all {
		has[i] = slices.Contains(some, label)
	}
	return has
}

// labelSetPrediction makes a prediction of a logit for each label.
func (m *Model) labelSetPrediction(logits []float64) Prediction {
	p := Prediction{Labels: []string{}, outputs: logits}
	for i, x := range logits {
		if p.Probabilities = append(p.Probabilities, 1/(1+math.Exp(-x))); x > 0 {
			p.Labels = append(p.Labels, m.Labels[i])
		}
	}
	return p
}

func (r *Result) scoreLabelSets(s *metrics.Scores) {
	s.Labels, s.Tallies = r.Labels, make(metrics.Tallies, len(r.Labels))
	right := 0
	for _, o := range r.measured() {
		predicted := among(r.Labels, o.Prediction.Labels)
		for i, occurs := range among(r.Labels, o.labels) {
			s.Tallies[i].Add(occurs, predicted[i])
		}
		if r.isRight(o) {
			right++
		}
	}
	s.Values.Set(metrics.Accuracy, float64(right)/float64(s.Examples))
	s.Values.Set(metrics.MacroF1, s.Tallies.MacroF1())
	setMicroAverages(s, metrics.MicroF1)
}

// setMicroAverages sets precision, recall and F1 of all tallies together. f1 is the name of the last.
func setMicroAverages(s *metrics.Scores, f1 string) {
	all := s.Tallies.Sum().Score()
	s.Values.Set(metrics.Precision, all.Precision)
	s.Values.Set(metrics.Recall, all.Recall)
	s.Values.Set(f1, all.F1)
}

// describe returns an example's true or predicted labels for people.
func (r *Result) describe(x schema.Example, labels []string) string {
	if r.Task.Output() != job.TokenClasses {
		return listOrNone(labels)
	}
	var all []string
	for _, s := range spansOf(labels, r.Labels) {
		all = append(all, s.Type+" "+strings.Join(x.Words[s.From:s.To], " "))
	}
	return shorten(listOrNone(all))
}

// Found returns the labels or the entities of a prediction for people, with their probabilities. labels are the model's.
func (p Prediction) Found(labels []string) string {
	var all []string
	for _, e := range p.Entities {
		all = append(all, fmt.Sprintf("%s %q (%.4f)", e.Type, e.Text, e.Probability))
	}
	for i, has := range among(labels, p.Labels) {
		if has && p.Words == nil {
			all = append(all, fmt.Sprintf("%s (%.4f)", labels[i], p.Probabilities[i]))
		}
	}
	return listOrNone(all)
}

func listOrNone(all []string) string { return cmp.Or(strings.Join(all, ", "), "(none)") }
