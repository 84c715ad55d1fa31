package audit

import (
	"math"
	"slices"

	"carillon/job/tasks"
	"carillon/metrics"
)

// answer is what a model, or the data, says about a record.
type answer struct {
	classes []string
	value   float64 // a regression's number; otherwise the loss, summed over the tokens
}

// record is a measured record.
type record struct {
	group, cluster string
	tokens         float64
	truth, model   answer
	base           *answer // nil: not measured
}

// The keys of rates.
const (
	TrueFraction      = "true_share"
	PredictedFraction = "predicted_share" // fairlearn's selection rate
	FalsePositives    = "false_positive_rate"
	FalseNegatives    = "false_negative_rate"
	TrueMean          = "true_mean"
	PredictedMean     = "predicted_mean"
	Residual          = "mean_residual" // predicted minus true
)

// rate is a number that an audit computes for each group; for a classifier, of each class against the rest.
type rate struct {
	key, name  string
	isFraction bool
	isError    bool // a fair model has the same in all groups, even if their true fractions differ
	predicts   bool // it would equal the data's if the model were perfect
	// of returns a record's term for an answer. A record with weight 0 does not count.
	of func(r record, a answer, class string) (sum, weight float64)
}

// estimate returns the rate of a sample, with its interval.
func (t rate) estimate(s sample) metrics.Estimate {
	if t.isFraction {
		return estimateFraction(s)
	}
	return s.Estimate()
}

func (a answer) has(class string) float64 { return one(slices.Contains(a.classes, class)) }

var classRates = []rate{
	{key: TrueFraction, name: "true fraction", isFraction: true,
		of: func(r record, _ answer, c string) (float64, float64) { return r.truth.has(c), 1 }},
	{key: PredictedFraction, name: "predicted fraction", isFraction: true, predicts: true,
		of: func(_ record, a answer, c string) (float64, float64) { return a.has(c), 1 }},
	{key: FalsePositives, name: "false positive rate", isFraction: true, isError: true,
		of: func(r record, a answer, c string) (float64, float64) { return a.has(c), 1 - r.truth.has(c) }},
	{key: FalseNegatives, name: "false negative rate", isFraction: true, isError: true,
		of: func(r record, a answer, c string) (float64, float64) { return 1 - a.has(c), r.truth.has(c) }},
}

var numberRates = []rate{
	{key: TrueMean, name: "true mean",
		of: func(r record, _ answer, _ string) (float64, float64) { return r.truth.value, 1 }},
	{key: PredictedMean, name: "predicted mean", predicts: true,
		of: func(_ record, a answer, _ string) (float64, float64) { return a.value, 1 }},
	{key: metrics.MAE, name: "mean absolute error", isError: true,
		of: func(r record, a answer, _ string) (float64, float64) { return math.Abs(a.value - r.truth.value), 1 }},
	{key: Residual, name: "mean residual", isError: true,
		of: func(r record, a answer, _ string) (float64, float64) { return a.value - r.truth.value, 1 }},
}

var lossRates = []rate{
	{key: metrics.Loss, name: "loss", isError: true,
		of: func(r record, a answer, _ string) (float64, float64) { return a.value, r.tokens }},
}

// design is what an audit measures for the tasks with one output.
type design struct {
	scores     []string // shown for each group; the first decides which group is the worst
	rates      []rate
	hasClasses bool // the rates are of each class against the rest
	hasNumbers bool // an answer's value is the predicted number, not the loss
	hasPairs   bool // the answers to two texts can be compared
}

func designOf(task tasks.Task) (d design) {
	switch task.Output() {
	case tasks.NextTokens, tasks.MaskedTokens, tasks.TargetTokens:
		d = design{scores: []string{metrics.Perplexity}, rates: lossRates, hasPairs: true}
	case tasks.OneClass, tasks.ClassSet:
		d = design{scores: task.Metrics()[:2], rates: classRates, hasClasses: true, hasPairs: true}
	case tasks.TokenClasses:
		d = design{scores: []string{metrics.Accuracy, metrics.EntityF1}, rates: lossRates}
	case tasks.Number:
		d = design{scores: []string{task.Metrics()[0], metrics.R2}, rates: numberRates, hasNumbers: true, hasPairs: true}
	case tasks.Vector: // Options.check refuses it
	}
	return d
}

// design returns that of the report's task. Without labels only the predictions are left.
func (r *Report) design() design {
	d := designOf(r.Task)
	if r.Unlabeled {
		d.scores = nil
		d.rates = slices.DeleteFunc(slices.Clone(d.rates), func(t rate) bool { return !t.predicts })
	}
	return d
}

// side picks one of a record's answers.
type side func(record) answer

func ofModel(r record) answer { return r.model }
func ofData(r record) answer  { return r.truth }
func ofBase(r record) answer  { return *r.base }

// divide returns a rate's terms in a group, and outside. Which records count does not depend on the side.
func (t rate) divide(all []record, s side, class, group string) (in, out sample) {
	for _, r := range all {
		switch sum, weight := t.of(r, s(r), class); {
		case weight == 0:
		case r.group == group:
			in = append(in, term(sum, weight, r.cluster))
		default:
			out = append(out, term(sum, weight, r.cluster))
		}
	}
	return in, out
}
