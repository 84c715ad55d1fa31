package eval

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"carillon/internal/data/schema"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/predict"
)

// headScorer is the scorer of a task with a classification or regression head. It embeds withHead. labels are the model's.
type headScorer interface {
	scorer
	// setTarget translates the answer of an outcome's example for the model.
	setTarget(o *Outcome, labels []string)
	// loss returns Outcome.Loss and Outcome.Tokens, given the target and the prediction.
	loss(o *Outcome, labels []string) (sum float64, tokens int)
	// classes returns the true and the predicted classes, as the model spells them; nil if the task has none.
	classes(o *Outcome, labels []string) (truth, predicted []string)
	// constant returns the best answer that ignores the input. Its outputs have the lowest loss of such answers.
	constant(r *Result) trivial
	// mistake returns the true and the predicted answer as text.
	mistake(o *Outcome, labels []string) (expected, output string)
}

// headScorerOf returns the scorer of a task that has a head.
func headScorerOf(task tasks.Task) headScorer { return scorerOf(task).(headScorer) }

// withHead has the methods that are the same for each headScorer.
type withHead struct{}

func (h withHead) measure(ctx context.Context, m subject, r *Result, _ Options) error {
	task := headScorerOf(m.Task)
	var inputs []schema.Input
	for _, o := range r.measured() {
		x := o.Example
		inputs = append(inputs, schema.Input{Text: x.Text, Text2: x.Text2, Words: x.Words, Record: x.Record})
	}
	predictions, err := predict.Formatted(ctx, m.Model, inputs)
	if err != nil {
		return err
	}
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
	return slices.Equal(headScorerOf(r.Task).classes(o, r.Labels))
}

// withLabelLists is withHead for a task whose examples have a list of labels.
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

// setMicroAverages sets precision, recall and F1 of all tallies together. f1 is the name of the last.
func setMicroAverages(s *metrics.Scores, f1 string) {
	all := s.Tallies.Sum().Score()
	s.Values.Set(metrics.Precision, all.Precision)
	s.Values.Set(metrics.Recall, all.Recall)
	s.Values.Set(f1, all.F1)
}

func listOrNone(all []string) string { return cmp.Or(strings.Join(all, ", "), "(none)") }
