package eval

import (
	"slices"
	"strings"

	"carillon/job"
	"carillon/metrics"
)

// scoreBaseline scores the predictions in the column Baseline, for the measured records that have one. It returns nil
// if there is no such column.
func (r *Result) scoreBaseline() *metrics.Baseline {
	if r.Baseline == "" {
		return nil
	}
	other := Result{Task: r.Task, Labels: r.Labels}
	for _, o := range r.measured() {
		if x, ok := o.Example.AnsweredBy(r.Baseline); ok {
			predicted := *o
			predicted.Prediction, predicted.Answered = Prediction{Class: x.Label, Value: x.Value, Labels: x.Labels, Answer: x.Completion}, true
			other.Outcomes = append(other.Outcomes, predicted)
		}
	}
	s := metrics.Scores{Examples: len(other.Outcomes), Values: metrics.Values{}}
	if len(other.Outcomes) > 0 {
		other.scorePredictions(&s)
	}
	return &metrics.Baseline{Column: r.Baseline, Examples: s.Examples, Values: s.Values}
}

// scorePredictions computes the metrics that need no probabilities.
func (r *Result) scorePredictions(s *metrics.Scores) {
	switch r.Task {
	case job.SeqCls:
		truth, predicted := r.columns(func(o *Outcome) float64 { return float64(r.numberOf(o.Prediction.Class)) })
		c := metrics.NewConfusion(len(r.Labels)+1, truth, predicted)
		s.Values.Set(metrics.Accuracy, c.Accuracy())
		s.Values.Set(metrics.MacroF1, c.MacroF1())
	case job.Regression:
		s.Values = metrics.OfNumbers(r.columns(func(o *Outcome) float64 { return o.Prediction.Value }))
	case job.MultiLabel:
		r.scoreLabelSets(s)
	case job.TokenCls:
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
