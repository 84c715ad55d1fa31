package eval

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"carillon/job"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/predict"
)

// trivial is the simplest baseline of a task, such as a constant answer. A model that does not beat it has not
// shown that it has learned anything.
type trivial struct {
	name   string  // a description, such as "always answering the mean"
	result *Result // the baseline's result on the model's records

	// evidence lists the metrics in which beating the baseline shows learning. Macro F1 and average precision are
	// never listed, because even random predictions beat a constant prediction in them.
	evidence []string

	// ceiling is the loss above which a model is far worse than the baseline, or 0 for no such limit.
	ceiling float64
}

var untunedName = metrics.Untuned.Name()

// withTrivial is a scorer that chooses its own trivial baseline.
type withTrivial interface {
	trivial(r *Result) (_ trivial, ok bool)
}

// trivialOf returns the result's trivial baseline: usually the best constant answer, or the base model of a
// language model. ok is false if there is none.
func trivialOf(r *Result) (_ trivial, ok bool) {
	if custom, ok := scorerOf(r.Task).(withTrivial); ok {
		return custom.trivial(r)
	}
	if r.Task.HasHead() {
		return headScorerOf(r.Task).constant(r), true
	}
	if r.Untuned == nil {
		return trivial{}, false
	}

	return trivial{
		name:     untunedName,
		result:   r.Untuned,
		evidence: []string{metrics.Loss},
		ceiling:  untunedCeiling * r.Untuned.losses().Value(),
	}, true
}

// untunedCeiling is the multiple of the untuned model's loss above which a language model has diverged.
const untunedCeiling = 2

// withPredictions copies the measured outcomes, replaces their predictions, and recomputes their losses.
func withPredictions(r *Result, predictionFor func(*Outcome) predict.Prediction) *Result {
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

// pseudoCount is added to each class count of a constant baseline, so that log(count) is finite for an absent class.
const pseudoCount = 1e-9

// Headline returns a score with its interval and its baseline. ok is false if the result lacks the score.
func (r *Result) Headline(m metrics.Metric) (h metrics.Headline, ok bool) {
	if h.Estimate, ok = r.Estimate(m); !ok {
		return h, false
	}

	examples, clusters := sampleSize(r, m)
	h.Metric = m.Key
	h.Examples = examples
	h.Trained = r.countTrained(m)
	if clusters < examples {
		h.Groups = clusters
	}
	if m.Key == metrics.Accuracy && r.Task == tasks.SeqCls {
		h.Right = new(int(math.Round(h.Value * float64(examples))))
	}

	t, ok := trivialOf(r)
	if !ok {
		return h, true
	}

	// A metric that is undefined for a constant answer, such as a correlation, counts as 0.
	theirs := t.result.Scores().Values
	h.Baseline = t.name
	h.BaselineValue = theirs[m.Key]
	h.Standing = standingOf(r, t, theirs)

	// The verdict is based on the metrics in t.evidence, but is displayed beside the scores in m, which it must not
	// contradict. A model can have learned something, by its loss, and yet be behind in m. It then gets no verdict.
	gain := m.Gain(h.Value, h.BaselineValue)
	switch {
	case h.Standing == metrics.Unclear && gain <= 0:
		h.Standing = metrics.NoBetter
	case h.Standing == metrics.Better && gain < 0:
		h.Standing = ""
	}

	if h.Standing == metrics.Unclear && r.Task == tasks.SeqCls {
		h.RareClass, h.RareExamples = r.rareClass()
	}
	return h, true
}

// rareClass returns the class with the fewest measured examples, and their number, if job.IsRare says that it is rare.
func (r *Result) rareClass() (name string, examples int) {
	counts := map[string]int{}
	for _, o := range r.measured() {
		counts[o.Example.Label]++
	}

	classes := slices.Sorted(maps.Keys(counts))
	bySize := func(a, b string) int { return cmp.Compare(counts[a], counts[b]) }
	rarest := slices.MinFunc(classes, bySize)
	if !job.IsRare(counts[rarest], counts[slices.MaxFunc(classes, bySize)]) {
		return "", 0
	}
	return rarest, counts[rarest]
}

// minGain is the smallest relative improvement of a loss that counts as being ahead of the baseline.
const minGain = 0.01

// standingOf judges whether the model beats the trivial baseline t, whose scores are in theirs. It returns "" (no
// verdict) if both have a perfect score.
func standingOf(r *Result, t trivial, theirs metrics.Values) metrics.Standing {
	ours := r.Scores().Values
	first := metrics.Named(t.evidence[0])
	isPerfect := !first.Lower && ours[first.Key] == 1

	switch {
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
		isNegligible := m.Lower && gain <= minGain*theirs[key]
		if gain <= 0 || isNegligible {
			continue
		}

		if len(blocksOf(r.measured())) > 1 && gain > r.Margin(t.result, m) {
			return metrics.Better
		}
		standing = metrics.Unclear
	}
	return standing
}
