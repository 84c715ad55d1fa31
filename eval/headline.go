package eval

import (
	"math"

	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/predict"
)

// trivial is what a model is compared with to see whether it has learned anything.
type trivial struct {
	name   string  // as in metrics.Headline.Baseline
	result *Result // on the same records
	// evidence are the metrics in which a lead over it shows learning. Macro F1 and average precision are never among them,
	// because random answers have a lead there.
	evidence []string
	ceiling  float64 // a model with a higher loss is far worse
}

var untunedName = metrics.Untuned.Name()

// withTrivial is a scorer that chooses its own trivial baseline.
type withTrivial interface {
	trivial(r *Result) (_ trivial, ok bool)
}

// trivial returns the best constant answer, or for a language model the untuned base. ok is false without one.
func (r *Result) trivial() (_ trivial, ok bool) {
	switch own, hasOwn := scorerOf(r.Task).(withTrivial); {
	case hasOwn:
		return own.trivial(r)
	case r.Task.HasHead():
		return headScorerOf(r.Task).constant(r), true
	case r.Untuned == nil:
		return trivial{}, false
	}
	return trivial{
		name:     untunedName,
		result:   r.Untuned,
		evidence: []string{metrics.Loss},
		ceiling:  2 * r.Untuned.losses().Value(),
	}, true
}

// withPredictions returns the measured outcomes with other predictions, and their losses.
func (r *Result) withPredictions(predictionFor func(*Outcome) predict.Prediction) *Result {
	other := &Result{Task: r.Task, Labels: r.Labels}
	for _, measured := range r.measured() {
		o := *measured
		o.Prediction = predictionFor(&o)
		o.Loss, o.Tokens = headScorerOf(r.Task).loss(&o, r.Labels)
		other.Outcomes = append(other.Outcomes, o)
	}
	return other
}

// crossEntropyCeiling is ten times the loss of giving all classes the same probability.
func crossEntropyCeiling(classes int) float64 { return 10 * math.Log(float64(max(2, classes))) }

// pseudoCount is added to the count of each class in a constant answer. It keeps the logits finite.
const pseudoCount = 1e-9

// Headline returns a score with its interval and its baseline. ok is false if the result lacks the score.
func (r *Result) Headline(m metrics.Metric) (h metrics.Headline, ok bool) {
	if h.Estimate, ok = r.Estimate(m); !ok {
		return h, false
	}
	examples, groups := r.sampleFor(m)
	h.Metric = m.Key
	h.Examples = examples
	if groups < examples {
		h.Groups = groups
	}
	if m.Key == metrics.Accuracy && r.Task == tasks.SeqCls {
		h.Right = new(int(math.Round(h.Value * float64(examples))))
	}
	if t, ok := r.trivial(); ok {
		theirs := t.result.Scores().Values // what is undefined for a constant, such as a correlation, counts as 0
		h.Baseline, h.BaselineValue, h.Standing = t.name, theirs[m.Key], r.standing(t, theirs)
		if h.Standing == metrics.Unclear && m.Gain(h.Value, h.BaselineValue) <= 0 { // the lead is in a score that is not shown
			h.Standing = metrics.NoBetter
		}
	}
	return h, true
}

// minGain is the fraction of the baseline's loss by which a model must be better to have a lead.
const minGain = 0.01

// standing compares the result with the trivial one, which has the scores theirs. It is "" if both make no mistake.
func (r *Result) standing(t trivial, theirs metrics.Values) metrics.Standing {
	ours := r.Scores().Values
	first := metrics.Named(t.evidence[0])
	switch isPerfect := !first.Lower && ours[first.Key] == 1; {
	case ours[metrics.Loss] > t.ceiling && t.ceiling > 0:
		return metrics.FarWorse
	case isPerfect && theirs[first.Key] == 1:
		return ""
	case isPerfect:
		return metrics.Better
	}
	standing := metrics.NoBetter
	for _, key := range t.evidence {
		m := metrics.Named(key)
		gain := m.Gain(ours[key], theirs[key])
		if gain <= 0 || m.Lower && gain <= minGain*theirs[key] {
			continue
		}
		if len(blocksOf(r)) > 1 && gain > r.Margin(t.result, m) {
			return metrics.Better
		}
		standing = metrics.Unclear
	}
	return standing
}
