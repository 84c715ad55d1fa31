package audit

import (
	"math"
	"slices"

	"carillon/job/tasks"
	"carillon/metrics"
)

// answer is a model's prediction for a record, or the record's true label.
type answer struct {
	classes []string
	value   float64 // the predicted or true number of a regression; for other tasks, the loss summed over the tokens
}

// record holds what the statistics need to know about one evaluated dataset record.
type record struct {
	subgroup, cluster string
	tokens            float64
	truth, model      answer
	base              *answer // the untuned model's answer, if it was measured
}

// These constants identify the rates in a report, as in Rate.Key.
const (
	TrueFraction      = "true_share"
	PredictedFraction = "predicted_share" // fairlearn's selection rate
	FalsePositives    = "false_positive_rate"
	FalseNegatives    = "false_negative_rate"
	TrueMean          = "true_mean"
	PredictedMean     = "predicted_mean"
	Residual          = "mean_residual" // predicted minus true
)

// rate is a statistic that an audit computes for each subgroup. A classifier's rates are one-vs-rest, for each class.
type rate struct {
	key, name  string
	isFraction bool

	// isError marks an error rate. A fair model has equal error rates in all subgroups, even if their labels are
	// distributed differently.
	isError bool

	// predicts marks a statistic of the predictions alone, such as their mean. It can be compared with the same
	// statistic of the labels.
	predicts bool

	// termOf returns what a record adds to the rate's numerator (sum) and denominator (weight), if a is the answer
	// for it. A record with weight 0 is ignored. For example, the false positive rate has weight 1 only for records
	// that are truly negative, and sum 1 if the answer is positive.
	termOf func(r record, a answer, class string) (sum, weight float64)
}

// estimate returns the rate of a sample, with its interval.
func (t rate) estimate(s sample) metrics.Estimate {
	if t.isFraction {
		return estimateFraction(s)
	}
	return s.Estimate()
}

// has returns 1 if the answer includes the class, and 0 otherwise.
func (a answer) has(class string) float64 { return indicator(slices.Contains(a.classes, class)) }

var classRates = []rate{
	{
		key:        TrueFraction,
		name:       "true fraction",
		isFraction: true,
		termOf:     func(r record, _ answer, c string) (float64, float64) { return r.truth.has(c), 1 },
	},
	{
		key:        PredictedFraction,
		name:       "predicted fraction",
		isFraction: true,
		predicts:   true,
		termOf:     func(_ record, a answer, c string) (float64, float64) { return a.has(c), 1 },
	},
	{
		key:        FalsePositives,
		name:       "false positive rate",
		isFraction: true,
		isError:    true,
		termOf:     func(r record, a answer, c string) (float64, float64) { return a.has(c), 1 - r.truth.has(c) },
	},
	{
		key:        FalseNegatives,
		name:       "false negative rate",
		isFraction: true,
		isError:    true,
		termOf:     func(r record, a answer, c string) (float64, float64) { return 1 - a.has(c), r.truth.has(c) },
	},
}

var numberRates = []rate{
	{
		key:    TrueMean,
		name:   "true mean",
		termOf: func(r record, _ answer, _ string) (float64, float64) { return r.truth.value, 1 },
	},
	{
		key:      PredictedMean,
		name:     "predicted mean",
		predicts: true,
		termOf:   func(_ record, a answer, _ string) (float64, float64) { return a.value, 1 },
	},
	{
		key:     metrics.MAE,
		name:    "mean absolute error",
		isError: true,
		termOf:  func(r record, a answer, _ string) (float64, float64) { return math.Abs(a.value - r.truth.value), 1 },
	},
	{
		key:     Residual,
		name:    "mean residual",
		isError: true,
		termOf:  func(r record, a answer, _ string) (float64, float64) { return a.value - r.truth.value, 1 },
	},
}

var lossRates = []rate{
	{
		key:     metrics.Loss,
		name:    "loss",
		isError: true,
		termOf:  func(r record, a answer, _ string) (float64, float64) { return a.value, r.tokens },
	},
}

// measures lists what an audit reports for a kind of task.
type measures struct {
	scores     []string // the metrics to report per subgroup; the first decides which subgroup is the worst
	rates      []rate
	hasClasses bool // the rates are computed per class
	hasNumbers bool // an answer's value is the predicted number, not the loss
	hasPairs   bool // the task supports counterfactual pairs
}

func measuresOf(task tasks.Task) (m measures) {
	switch task.Output() {
	case tasks.NextTokens, tasks.MaskedTokens, tasks.TargetTokens:
		m = measures{scores: []string{metrics.Perplexity}, rates: lossRates, hasPairs: true}
	case tasks.OneClass, tasks.ClassSet:
		m = measures{scores: task.Metrics()[:2], rates: classRates, hasClasses: true, hasPairs: true}
	case tasks.TokenClasses:
		m = measures{scores: []string{metrics.Accuracy, metrics.EntityF1}, rates: lossRates}
	case tasks.Number:
		m = measures{scores: []string{task.Metrics()[0], metrics.R2}, rates: numberRates, hasNumbers: true, hasPairs: true}
	case tasks.Vector:
		// Embedding models cannot be audited, and are refused before this point.
	}
	return m
}

// measures returns what this report contains. If the records have no labels, it omits everything that needs labels.
func (r *Report) measures() measures {
	m := measuresOf(r.Task)
	if r.Unlabeled {
		m.scores = nil
		m.rates = slices.DeleteFunc(slices.Clone(m.rates), func(t rate) bool { return !t.predicts })
	}
	return m
}

// answerSource selects what a rate is computed from: the model's prediction, the label, or the untuned model's prediction.
type answerSource func(record) answer

func ofModel(r record) answer { return r.model }
func ofData(r record) answer  { return r.truth }
func ofBase(r record) answer  { return *r.base }

// partition computes each record's contribution to the rate, and splits the contributions into those inside and
// outside a subgroup. Whether a record contributes does not depend on source. Two calls with different sources therefore
// return the same records in the same order, as a paired test requires.
func (t rate) partition(all []record, source answerSource, class, subgroup string) (in, out sample) {
	for _, r := range all {
		sum, weight := t.termOf(r, source(r), class)
		if weight == 0 {
			continue
		}

		if r.subgroup == subgroup {
			in = append(in, term(sum, weight, r.cluster))
		} else {
			out = append(out, term(sum, weight, r.cluster))
		}
	}
	return in, out
}
