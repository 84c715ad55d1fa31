package eval

import (
	"fmt"
	"maps"

	"gonum.org/v1/gonum/stat"

	"carillon/job"
	"carillon/metrics"
	"carillon/predict"
)

// numberScorer scores a model that predicts one number for a text. Such tasks differ only in their loss.
type numberScorer struct {
	withHead
	lossOf func(predicted, target float64) float64
}

func (numberScorer) setTarget(o *Outcome, _ []string) { o.target = o.Example.Value }

func (t numberScorer) loss(o *Outcome, _ []string) (float64, int) {
	return t.lossOf(o.Prediction.Value, o.target), 1
}

func (numberScorer) classes(*Outcome, []string) (truth, predicted []string) { return nil, nil }

func (t numberScorer) score(r *Result, s *metrics.Scores) { t.scorePredictions(r, s) }

func (numberScorer) scorePredictions(r *Result, s *metrics.Scores) {
	targets, predicted := targetsWith(r, func(o *Outcome) float64 { return o.Prediction.Value })
	maps.Copy(s.Values, metrics.OfNumbers(targets, predicted))
}

func (numberScorer) constant(r *Result) trivial {
	targets, _ := targetsWith(r, func(*Outcome) float64 { return 0 })
	mean := stat.Mean(targets, nil)
	result := withPredictions(r, func(*Outcome) predict.Prediction { return predict.Prediction{Value: mean} })

	return trivial{
		name:     "always answering the mean",
		result:   result,
		evidence: []string{metrics.MSE},
		ceiling:  100 * result.losses().Value(),
	}
}

func (numberScorer) mistake(o *Outcome, _ []string) (expected, output string) {
	return fmt.Sprintf("%.6g", o.Example.Value), fmt.Sprintf("%.6g", o.Prediction.Value)
}

// StandardizedLoss returns the mean loss as the training computes it. For a regression, predictions and targets
// are standardized by scale first.
func (r *Result) StandardizedLoss(scale job.Scale) float64 {
	t, ok := scorerOf(r.Task).(numberScorer)
	if !ok {
		return r.losses().Value()
	}

	standardized := r.clone()
	for _, o := range standardized.measured() {
		o.Loss = t.lossOf(scale.Standardize(o.Prediction.Value), scale.Standardize(o.target))
	}
	return standardized.losses().Value()
}
