package trial

import (
	"cmp"
	"fmt"
	"math"

	"carillon"
	"carillon/eval"
	"carillon/metrics"
)

// Score says how good a trial is, by the metric of its series.
type Score struct {
	metrics.Estimate           // with folds, of all their records together
	Folds            []float64 `json:"folds,omitempty"` // nil if one lacks the metric, as one with a single class lacks AUC
	Loss             float64   `json:"validation_loss"`
	Examples         int       `json:"validation_examples"` // that were measured, in all folds

	Outcomes *carillon.Result `json:"-"` // of all folds; may be nil
}

// scoreOf scores the evaluations of the folds, or the only one.
func scoreOf(m metrics.Metric, folds []*carillon.Result) (s Score, err error) {
	s.Outcomes = eval.Pool(folds)
	all := s.Outcomes.Scores()
	var ok bool
	if s.Estimate, ok = s.Outcomes.Estimate(m); !ok {
		return s, planError{fmt.Errorf("the validation examples give no %s", m.Name)}
	}
	s.Loss, s.Examples = all.Values[metrics.Loss], all.Examples
	for _, r := range folds {
		x, ok := r.Scores().Values[m.Key]
		if !ok || len(folds) == 1 {
			s.Folds = nil
			return s, nil
		}
		s.Folds = append(s.Folds, x)
	}
	s.Estimate = m.OverFolds(s.Estimate, s.Folds)
	return s, nil
}

// Compare orders scores, the worst first. The loss decides between equal ones.
func (s Score) Compare(other Score, m metrics.Metric) int {
	return cmp.Or(cmp.Compare(m.Gain(s.Value, other.Value), 0), cmp.Compare(other.Loss, s.Loss))
}

// Margin returns the smallest difference between two scores that is significant at p = 0.05.
func (s Score) Margin(other Score, m metrics.Metric) float64 {
	if s.Outcomes != nil && other.Outcomes != nil {
		return s.Outcomes.Margin(other.Outcomes, m)
	}
	return math.Hypot(s.High-s.Low, other.High-other.Low) / 2
}
