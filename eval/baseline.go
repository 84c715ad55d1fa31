package eval

import (
	"slices"

	"carillon/metrics"
	"carillon/predict"
)

// baseline predicts without the model. ok is false if it has no prediction for the record.
type baseline func(*Outcome) (out baselineOutput, ok bool)

// baselineOutput is what a baseline gives for one record.
type baselineOutput struct {
	prediction predict.Prediction
	ranking    metrics.Values // the metrics of the record's query, if the task ranks documents
}

// column returns the baseline whose predictions are in a column of the records.
func column(name string) baseline {
	return func(o *Outcome) (baselineOutput, bool) {
		x, ok := o.Example.AnsweredBy(name)
		p := predict.Prediction{Class: x.Label, Value: x.Value, Labels: x.Labels, Answer: x.Completion}
		return baselineOutput{prediction: p}, ok
	}
}

// alternative returns the baseline whose predictions are kept with the outcomes.
func alternative(kind metrics.Alternative) baseline {
	return func(o *Outcome) (baselineOutput, bool) {
		p, ok := o.alternatives[kind]
		return p, ok
	}
}

// beside returns the measured outcomes for which a baseline has a prediction: with the model's, and with that one.
func (r *Result) beside(b baseline) (ours, theirs *Result) {
	ours = &Result{Task: r.Task, Labels: r.Labels, predictionsOnly: true}
	theirs = &Result{Task: r.Task, Labels: r.Labels, predictionsOnly: true}
	for _, o := range r.measured() {
		if p, ok := b(o); ok {
			other := *o
			other.Prediction = p.prediction
			other.ranking = p.ranking
			other.Answered = true
			ours.Outcomes = append(ours.Outcomes, *o)
			theirs.Outcomes = append(theirs.Outcomes, other)
		}
	}
	return ours, theirs
}

func (r *Result) hasPrediction(o *Outcome) bool {
	return o.Answered || !r.Task.PredictsTokens() || r.Task.ComparesAnswers()
}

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
	if _, ok := r.measured()[0].alternatives[metrics.TFIDF]; ok && r.Task.HasGroups() {
		s.TFIDF = scoresOf(alternative(metrics.TFIDF)).Values
	}
	if s.Answers > 0 {
		s.CopyInput = scoresOf(copyInput).Values
	}
	if slices.ContainsFunc(r.measured(), hasSecondSentence) {
		s.FirstSentence = scoresOf(firstSentence).Values
	}
}
