package eval

import (
	"slices"
	"strings"

	"carillon/job"
	"carillon/metrics"
)

// baseline predicts without the model. ok is false if it has no prediction for the record.
type baseline func(*Outcome) (p Prediction, ok bool)

// column returns the baseline whose predictions are in a column of the records.
func column(name string) baseline {
	return func(o *Outcome) (Prediction, bool) {
		x, ok := o.Example.AnsweredBy(name)
		return Prediction{Class: x.Label, Value: x.Value, Labels: x.Labels, Answer: x.Completion}, ok
	}
}

// beside returns the measured outcomes for which a baseline has a prediction: with the model's, and with that one.
func (r *Result) beside(b baseline) (ours, theirs *Result) {
	ours, theirs = &Result{Task: r.Task, Labels: r.Labels, predictionsOnly: true}, &Result{Task: r.Task, Labels: r.Labels, predictionsOnly: true}
	for _, o := range r.measured() {
		if p, ok := b(o); ok {
			other := *o
			other.Prediction, other.Answered = p, true
			ours.Outcomes, theirs.Outcomes = append(ours.Outcomes, *o), append(theirs.Outcomes, other)
		}
	}
	return ours, theirs
}

func (r *Result) hasPrediction(o *Outcome) bool { return o.Answered || r.Task.HasHead() }

// scoreBaselines scores the column Baseline, and the simple answers to the prompts that the model has answered.
func (r *Result) scoreBaselines(s *metrics.Scores) {
	scoresOf := func(b baseline) metrics.Scores {
		_, theirs := r.beside(b)
		return theirs.Scores()
	}
	if r.Baseline != "" {
		of := scoresOf(column(r.Baseline))
		s.Baseline = &metrics.Baseline{Column: r.Baseline, Examples: of.Examples, Values: of.Values}
	}
	if s.Answers > 0 {
		s.CopyInput = scoresOf(copyInput).Values
	}
	if slices.ContainsFunc(r.measured(), hasSecondSentence) {
		s.FirstSentence = scoresOf(firstSentence).Values
	}
}

// scorePredictions computes the metrics that need no probabilities.
func (r *Result) scorePredictions(s *metrics.Scores) {
	switch r.Task.Output() {
	case job.OneClass:
		truth, predicted := r.columns(func(o *Outcome) float64 { return float64(r.numberOf(o.Prediction.Class)) })
		c := metrics.NewConfusion(len(r.Labels)+1, truth, predicted)
		s.Values.Set(metrics.Accuracy, c.Accuracy())
		s.Values.Set(metrics.MacroF1, c.MacroF1())
		s.Values.Set(metrics.Matthews, c.Matthews())
	case job.Number:
		s.Values = metrics.OfNumbers(r.columns(func(o *Outcome) float64 { return o.Prediction.Value }))
	case job.ClassSet:
		r.scoreLabelSets(s)
	case job.TokenClasses:
		r.scoreWords(s)
	default:
		r.scoreAnswers(s)
	}
}

// numberOf returns the number of a class. All unknown classes have the one after the last.
func (r *Result) numberOf(class string) int {
	if i := slices.IndexFunc(r.Labels, func(name string) bool { return strings.EqualFold(name, strings.TrimSpace(class)) }); i >= 0 {
		return i
	}
	return len(r.Labels)
}
