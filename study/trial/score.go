package trial

import (
	"cmp"
	"errors"
	"fmt"
	"math"

	"carillon"
	"carillon/eval"
	"carillon/metrics"
)

// Score says how good a trial is, by the metric of its series.
type Score struct {
	// Headline is the main metric with its confidence interval, computed over the records of all folds together.
	metrics.Headline
	// Folds holds the score of each fold. It is nil if any fold has no score. For example, AUC is undefined for a
	// fold that contains only one class.
	Folds []float64 `json:"folds,omitempty"`
	Loss  float64   `json:"validation_loss"`

	Fingerprint eval.Fingerprint `json:"fingerprint"`

	Outcomes *carillon.Result `json:"-"` // the pooled evaluations of all folds, or nil
}

// scoreOf scores a trial from the evaluation of each fold. A trial without folds has one evaluation.
func scoreOf(m metrics.Metric, folds []*carillon.Result) (s Score, err error) {
	s.Outcomes = eval.Pool(folds)
	var ok bool
	if s.Headline, ok = s.Outcomes.Headline(m); !ok {
		return s, planError{error: fmt.Errorf("the validation examples give no %s", m.Name)}
	}

	s.Fingerprint = s.Outcomes.Fingerprint()
	s.Loss = s.Outcomes.Scores().Values[metrics.Loss]
	s.Estimate, s.Folds = eval.OverFolds(m, s.Estimate, folds)
	return s, nil
}

// MeanOverSeeds averages the scores of trials that differ only in their seed. It keeps the first trial's Outcomes.
func MeanOverSeeds(seeds []Score) Score {
	if len(seeds) == 1 {
		return seeds[0]
	}

	mean := Score{Outcomes: seeds[0].Outcomes, Fingerprint: seeds[0].Fingerprint}
	var headlines []metrics.Headline
	for _, s := range seeds {
		headlines = append(headlines, s.Headline)
		mean.Loss += s.Loss / float64(len(seeds))
	}

	mean.Headline = metrics.MeanOverSeeds(headlines)
	return mean
}

// Compare orders scores, the worst first. A model that has diverged is the worst, and the loss decides between equal scores.
func (s Score) Compare(other Score, m metrics.Metric) int {
	return cmp.Or(
		other.diverged()-s.diverged(),
		cmp.Compare(m.Gain(s.Value, other.Value), 0),
		other.CompareLoss(s),
	)
}

// CompareLoss orders scores by their validation loss, the lowest first. Losses that were not measured alike count as equal.
func (s Score) CompareLoss(other Score) int {
	if s.Fingerprint != other.Fingerprint {
		return 0
	}
	return cmp.Compare(s.Loss, other.Loss)
}

// CheckComparable returns an error if two scores were not measured alike, and so cannot be ranked by the metric.
func (s Score) CheckComparable(other Score, m metrics.Metric) error {
	isPerToken := m.Key == metrics.Loss || m.Key == metrics.Perplexity
	differs := func(a, b string) bool { return a != b && a != "" && b != "" } // Another version's score may lack a hash.

	switch {
	case differs(s.Fingerprint.Records, other.Fingerprint.Records):
		return fmt.Errorf("they are measured on different records (%d and %d), so their scores cannot be compared",
			s.Examples, other.Examples)
	case differs(s.Fingerprint.Scoring, other.Fingerprint.Scoring):
		return errors.New("they are scored with different losses or graders, so their scores cannot be compared")
	case isPerToken && differs(s.Fingerprint.Tokens, other.Fingerprint.Tokens):
		return fmt.Errorf("their losses are measured on different tokens, and cannot be compared: choose a metric such as %s or %s",
			metrics.RougeL, metrics.BitsPerByte)
	}
	return nil
}

// diverged returns 1 if the model has diverged, and 0 otherwise.
func (s Score) diverged() int {
	if s.Standing == metrics.FarWorse {
		return 1
	}
	return 0
}

// Margin returns the critical difference between two scores: a larger one is significant at p = 0.05.
func (s Score) Margin(other Score, m metrics.Metric) float64 {
	if s.Outcomes != nil && other.Outcomes != nil {
		return s.Outcomes.Margin(other.Outcomes, m)
	}
	return math.Hypot(s.High-s.Low, other.High-other.Low) / 2
}
