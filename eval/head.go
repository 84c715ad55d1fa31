package eval

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/predict"
)

// headScorer is the scorer of a task with a classification or regression head. Implementations embed withHead. In
// all methods, the parameter labels is the list of the model's class names.
type headScorer interface {
	scorer
	// setTarget stores the true answer of an outcome in the model's terms: a class index, labels or a number.
	setTarget(o *Outcome, labels []string)
	// loss returns Outcome.Loss and Outcome.Tokens, given the target and the prediction.
	loss(o *Outcome, labels []string) (sum float64, tokens int)
	// classes returns the names of the true and the predicted classes, or nil if the task has no classes. A label
	// that differs from a class name only in case is replaced by that name.
	classes(o *Outcome, labels []string) (truth, predicted []string)
	// constant returns the baseline that ignores its input, such as always predicting the majority class or the mean.
	// A classifier's baseline has the class frequencies as its probabilities, which minimizes its loss.
	constant(r *Result) trivial
	// mistake returns the true and the predicted answer as text.
	mistake(o *Outcome, labels []string) (expected, output string)
}

// headScorerOf returns the scorer of a task that has a head.
func headScorerOf(task tasks.Task) headScorer { return scorerOf(task).(headScorer) }

// withHead implements measure for every headScorer.
type withHead struct{}

func (withHead) measure(ctx context.Context, m subject, r *Result, _ Options) error {
	predictions, err := predict.Formatted(ctx, m.Model, inputsOf(r.examples()))
	if err != nil {
		return err
	}

	task := headScorerOf(m.Task)
	for i, o := range r.measured() {
		o.Prediction = predictions[i]
		if !r.Unlabeled {
			task.setTarget(o, m.Labels)
			o.Loss, o.Tokens = task.loss(o, m.Labels)
		}
	}
	return nil
}

// isRight reports whether a classifier has predicted exactly the label or the labels of an outcome.
func (r *Result) isRight(o *Outcome) bool {
	truth, predicted := headScorerOf(r.Task).classes(o, r.Labels)
	return slices.Equal(truth, predicted)
}

// withLabelLists has the methods that are shared by the tasks whose examples have a list of labels.
type withLabelLists struct{ withHead }

func (withLabelLists) setTarget(o *Outcome, labels []string) {
	o.labels = nil
	for _, label := range o.Example.Labels {
		o.labels = append(o.labels, o.spell(label, labels))
	}
}

func (withLabelLists) classes(o *Outcome, _ []string) (truth, predicted []string) {
	return o.labels, o.Prediction.Labels
}

// setMicroAverages sets the micro-averaged precision, recall and F1. f1Metric is the name to store the F1 under.
func setMicroAverages(s *metrics.Scores, f1Metric string) {
	all := s.Tallies.Sum().Score()
	s.Values.Set(metrics.Precision, all.Precision)
	s.Values.Set(metrics.Recall, all.Recall)
	s.Values.Set(f1Metric, all.F1)
}

func listOrNone(all []string) string { return cmp.Or(strings.Join(all, ", "), "(none)") }

// Classes returns the true and the predicted classes of a measured outcome. It uses the model's class names, even
// if the record writes them in another case. Both are nil unless the task classifies entire texts.
func (r *Result) Classes(o *Outcome) (truth, predicted []string) {
	if !r.Task.PerText() || !r.Task.HasLabels() {
		return nil, nil
	}

	truth, predicted = headScorerOf(r.Task).classes(o, r.Labels)
	if r.Unlabeled {
		truth = nil
	}
	return truth, predicted
}
