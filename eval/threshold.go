package eval

import (
	"context"
	"math"
	"slices"

	"carillon/data/schema"
	"carillon/job"
	"carillon/metrics"
	"carillon/predict"
	"carillon/shard"
)

// decider is the scorer of a task whose models may have a decision threshold (tasks.Task.HasThreshold).
type decider interface {
	// decisions returns the number of yes-or-no decisions in a prediction: 1, or one per label for multi_label.
	decisions(labels []string) int
	// atThreshold returns a function that scores the predictions which a threshold gives. It leaves r unchanged.
	atThreshold(r *Result) func(threshold float64) metrics.Values
}

// thresholdExamples is the largest number of examples on which a threshold is chosen, and thresholdFolds the
// number of parts into which they are divided for cross-fitting.
const (
	thresholdExamples = 2000
	thresholdFolds    = 5
)

// fitThreshold sets the threshold that is best for the result's records. Scoring that threshold on the same
// records would be optimistic, so each record is classified with the threshold that is best for the other folds
// (cross-fitting).
func fitThreshold(r *Result) {
	measured := r.measured()
	sample := spread(measured, thresholdExamples)
	blocks := blocksOf(r.measured())
	foldOf := func(o *Outcome) int { return blocks[o.cluster()] % thresholdFolds }

	bestWithout := func(fold int) float64 {
		others := Result{Task: r.Task, Labels: r.Labels, Metric: r.Metric}
		for _, o := range sample {
			if foldOf(o) != fold {
				others.Outcomes = append(others.Outcomes, *o)
			}
		}
		return bestThreshold(&others)
	}

	const noFold = -1
	r.Threshold = bestWithout(noFold)

	var thresholds [thresholdFolds]float64
	for fold := range thresholds {
		thresholds[fold] = bestWithout(fold)
		if thresholds[fold] != r.Threshold {
			r.CrossFitted = true
		}
	}

	for _, o := range measured {
		predict.Decide(r.Task, &o.Prediction, r.Labels, thresholds[foldOf(o)])
	}
}

// withFittedThreshold applies Options.FitThreshold and Options.CrossFit. It returns a copy of r with a tuned threshold
// and cross-fitted predictions, or r itself if neither option applies.
func withFittedThreshold(m *predict.Model, r *Result, d *Data, options Options) *Result {
	isTunable := d.choosesThreshold && m.Task.HasThreshold(m.Labels)
	isSetByUser := m.CustomThreshold > 0
	isWanted := options.FitThreshold || options.CrossFit
	if !isTunable || isSetByUser || !isWanted {
		return r
	}

	fitted := r.clone()
	fitThreshold(fitted)

	// CrossFit applies only if the model's stored threshold was tuned on these very records. Assume that it was if
	// tuning on them has just given the same threshold again.
	if options.FitThreshold || fitted.Threshold == m.StoredThreshold {
		return fitted
	}
	return r
}

// ChooseThreshold returns the best decision threshold for a sample of a job's training examples. Use it only if there
// is no validation set: a model is overconfident on its training examples, so the threshold may not suit new ones.
func ChooseThreshold(ctx context.Context, m *predict.Model, spec job.Spec, sample []schema.Example) (float64, error) {
	spec.EvalExamples = 0

	r, err := EvaluateData(ctx, m, newData(spec, sample), Options{})
	if err != nil {
		return 0, err
	}
	return bestThreshold(r), nil
}

// spread returns a pseudorandom sample of at most limit elements. The sample is the same on every call.
func spread[T any](all []T, limit int) []T {
	if len(all) <= limit {
		return all
	}

	some := make([]T, limit)
	for k := range some {
		some[k] = all[shard.EvalOrder(k, len(all))]
	}
	return some
}

// thresholdMetrics are the metrics that a threshold can be chosen by. Precision or recall alone would choose an
// extreme threshold.
var thresholdMetrics = []string{metrics.Accuracy, metrics.MicroF1, metrics.MacroF1, metrics.Matthews}

// bestThreshold returns the multiple of 0.01 with the best score. A tie goes to the threshold that is nearest to
// 0.5, and then to the lower one.
//
// It keeps 0.5 unless another threshold improves the score by more than 1/√n, where n is the number of yes-or-no
// decisions. That is the largest margin of error that a proportion of n can have at 95 % confidence, so a smaller
// improvement may be chance.
func bestThreshold(r *Result) float64 {
	key := r.Metric
	if !slices.Contains(thresholdMetrics, key) {
		key = metrics.Usual(r.Task, r.Labels).Key
	}

	task := scorerOf(r.Task).(decider)
	scoresAt := task.atThreshold(r)
	scoreAt := func(threshold float64) float64 { return scoresAt(threshold)[key] } // An undefined score counts as 0.

	best := job.DefaultThreshold
	toBeat := scoreAt(best) + 1/math.Sqrt(float64(len(r.measured())*task.decisions(r.Labels)))
	for distance := 1.0; distance < 50; distance++ {
		for _, threshold := range []float64{(50 - distance) / 100, (50 + distance) / 100} {
			if score := scoreAt(threshold); score > toBeat {
				best = threshold
				toBeat = score
			}
		}
	}
	return best
}
