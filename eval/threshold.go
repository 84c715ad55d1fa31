package eval

import (
	"cmp"
	"context"
	"math"
	"slices"

	"carillon/internal/data/schema"
	"carillon/internal/model/feature"
	"carillon/internal/model/inspect"
	"carillon/internal/strictmath"
	"carillon/job"
	"carillon/metrics"
	"carillon/model/export"
	"carillon/shard"
)

// decider is the scorer of a task whose models may have a threshold (tasks.Task.HasThreshold).
type decider interface {
	// decide sets the class or the labels of a decoded prediction. cutoff is the logit of the threshold.
	decide(p *Prediction, labels []string, cutoff float64)
	// decisions returns how many comparisons with the threshold a prediction takes.
	decisions(labels []string) int
}

func logit(p float64) float64 { return strictmath.Log(p / (1 - p)) }

// Threshold returns the probability above which a multi-label model predicts a label, and a model with two classes the
// second. It is 0 for other models.
func (m *Model) Threshold() float64 {
	if !m.Task.HasThreshold(m.Labels) {
		return 0
	}
	return cmp.Or(m.setThreshold, m.storedThreshold, job.DefaultThreshold)
}

// WithThreshold returns the model with another threshold. It is closed with m, and its files do not change.
func (m *Model) WithThreshold(threshold float64) (*Model, error) {
	if err := m.checkOpen(); err != nil {
		return nil, err
	}
	if err := job.CheckThreshold(m.Task, threshold, m.Labels); err != nil {
		return nil, job.BadInput(err)
	}
	other := *m
	other.setThreshold = threshold
	return &other, nil
}

// StoreThreshold writes a threshold into the configuration of a model that Carillon has trained.
func (m *Model) StoreThreshold(threshold float64) error {
	write := export.WriteThreshold
	if inspect.KindOf(m.Dir) == inspect.Classifier {
		write = feature.WriteThreshold
	}
	if err := write(m.Dir, threshold); err != nil {
		return err
	}
	m.storedThreshold = threshold
	return nil
}

// thresholdExamples is the largest number of examples on which a threshold is chosen, and thresholdFolds the number of parts
// into which they are divided for cross-fitting.
const (
	thresholdExamples = 2000
	thresholdFolds    = 5
)

// fitThreshold sets the threshold that is best for the result's records. Its score on them would be optimistic, so each record
// is decided by the threshold that is best for the other folds (cross-fitting).
func (r *Result) fitThreshold() {
	measured := r.measured()
	sample := spread(measured, thresholdExamples)
	blocks := blocksOf(r)
	foldOf := func(o *Outcome) int { return blocks[o.cluster()] % thresholdFolds }

	bestWithout := func(fold int) float64 {
		others := Result{Task: r.Task, Labels: r.Labels, Metric: r.Metric}
		for _, o := range sample {
			if foldOf(o) != fold {
				others.Outcomes = append(others.Outcomes, *o)
			}
		}
		return others.bestThreshold()
	}

	const noFold = -1
	r.Threshold = bestWithout(noFold)

	var thresholds [thresholdFolds]float64
	for fold := range thresholds {
		thresholds[fold] = bestWithout(fold)
		r.CrossFitted = r.CrossFitted || thresholds[fold] != r.Threshold
	}
	for _, o := range measured {
		scorerOf(r.Task).(decider).decide(&o.Prediction, r.Labels, logit(thresholds[foldOf(o)]))
	}
}

// withFittedThreshold returns the result with fitThreshold applied, if the model's threshold comes from this data: now, because
// the options ask for that, or when the model was trained.
func (m *Model) withFittedThreshold(r *Result, d *Data, o Options) *Result {
	isSet := m.setThreshold > 0 || !m.Task.HasThreshold(m.Labels)
	isWanted := o.FitThreshold || o.CrossFit
	if !d.choosesThreshold || isSet || !isWanted {
		return r
	}

	fitted := r.clone()
	fitted.fitThreshold()
	if o.FitThreshold || fitted.Threshold == m.storedThreshold {
		return fitted
	}
	return r
}

// ChooseThreshold returns the best threshold for a job's TrainingSample. It serves only without a validation set, because a model
// is more confident on the examples that it was trained on.
func (m *Model) ChooseThreshold(ctx context.Context, spec job.Spec, sample []schema.Example) (float64, error) {
	spec.EvalExamples = 0

	r, err := m.EvaluateData(ctx, newData(spec, sample), Options{})
	if err != nil {
		return 0, err
	}
	return r.bestThreshold(), nil
}

// spread returns at most limit elements, from all over a list.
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

// thresholdMetrics are those that a threshold can be chosen by. Precision or recall alone would choose an extreme one.
var thresholdMetrics = []string{metrics.Accuracy, metrics.MicroF1, metrics.MacroF1, metrics.Matthews}

// bestThreshold returns the hundredth with the best score; of equal ones the nearest to 0.5, and then the lower. It returns 0.5
// unless the gain is above 1/√n for n decisions, the widest 95 % margin of a proportion: a smaller gain rests on a few
// examples, and is as likely to be a loss on others.
func (r *Result) bestThreshold() float64 {
	key := r.Metric
	if !slices.Contains(thresholdMetrics, key) {
		key = metrics.Usual(r.Task, r.Labels).Key
	}
	task := scorerOf(r.Task).(decider)
	tried := Result{Task: r.Task, Labels: r.Labels, Outcomes: slices.Clone(r.Outcomes), predictionsOnly: true}
	measured := tried.measured()
	scoreAt := func(threshold float64) float64 {
		for _, o := range measured {
			task.decide(&o.Prediction, r.Labels, logit(threshold))
		}
		return tried.Scores().Values[key] // 0 if it is undefined
	}
	best := job.DefaultThreshold
	toBeat := scoreAt(best) + 1/math.Sqrt(float64(len(measured)*task.decisions(r.Labels)))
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
