package metrics

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"
)

// Headline is the summary of a model that every command and page shows first: the main score, its 95 % confidence
// interval, and the score of a trivial baseline.
type Headline struct {
	Metric string `json:"metric"`
	Estimate
	Examples int       `json:"examples"`          // the number of examples, or of generated answers, that were scored
	Trained  int       `json:"trained,omitempty"` // those of them that the model was trained on
	Right    *int      `json:"right,omitempty"`   // the number of right predictions, if the metric is a classifier's accuracy
	Groups   int       `json:"groups,omitempty"`  // the number of sets of correlated examples; 0 if all are independent
	Seeds    []float64 `json:"seeds,omitempty"`   // the score for each seed, if Value is their mean

	// RareClass is a classifier's class with the fewest examples, if they are too few for a verdict. RareExamples is their number.
	RareClass    string `json:"rare_class,omitempty"`
	RareExamples int    `json:"rare_examples,omitempty"`

	Baseline      string  `json:"baseline,omitempty"` // a description such as `always answering "yes"`; "" without a baseline
	BaselineValue float64 `json:"baseline_value"`

	// Standing says whether the model has learned anything: Better, Unclear, NoBetter or FarWorse than the baseline.
	// It is empty if both are perfect, or if the model is ahead in its loss but behind in Metric.
	Standing Standing `json:"standing,omitempty"`
	// AnswerFault is set if Standing is Unclear because of the model's answers (Scores.Discount).
	AnswerFault string `json:"answer_fault,omitempty"`
}

// Main returns s.Headline. If that is nil, it returns the task's default metric, without an interval or a baseline.
func (s Scores) Main() Headline {
	if s.Headline != nil {
		return *s.Headline
	}

	key := s.Values.FirstOf(Usual(s.Task, s.Labels).Key, Loss)
	x := s.Values[key]
	return Headline{Metric: key, Value: x, Low: x, High: x, Examples: s.Examples}
}

// FirstOf returns the first of the given metric keys that v contains, or "".
func (v Values) FirstOf(keys ...string) string {
	for _, key := range keys {
		if _, ok := v[key]; ok {
			return key
		}
	}
	return ""
}

// String returns one line, such as
//
//	accuracy 0.9500 (57 of 60 examples right; 95 % interval 0.8630 to 0.9829); always answering "delivery" gives 0.2667
func (h Headline) String() string {
	if h.Metric == "" {
		return "no record was measured"
	}

	m := Named(h.Metric)
	var facts []string
	if h.Examples > 0 { // The number is unknown if only the nodes have read the validation set.
		facts = append(facts, h.sample())
	}
	if h.Trained > 0 {
		facts = append(facts, fmt.Sprintf("optimistic, because the model was trained on %d of them", h.Trained))
	}
	if h.Seeds != nil {
		facts = append(facts, fmt.Sprintf("mean of %d seeds", len(h.Seeds)))
	}
	if h.Low < h.High {
		facts = append(facts, fmt.Sprintf("95 %% interval %s to %s", m.Format(h.Low), m.Format(h.High)))
	}

	line := m.Name + " " + m.Format(h.Value)
	if facts != nil {
		line += " (" + strings.Join(facts, "; ") + ")"
	}
	if h.Baseline != "" {
		line += fmt.Sprintf("; %s gives %s", h.Baseline, m.Format(h.BaselineValue))
	}
	return line
}

// sample describes what the score was measured on, such as "57 of 60 examples right".
func (h Headline) sample() string {
	text := h.examples()
	if h.Right != nil {
		text = fmt.Sprintf("%d of %s right", *h.Right, text)
	}
	if h.Groups > 0 {
		text += ", in " + english.Plural(h.Groups, "group", "")
	}
	return text
}

func (h Headline) examples() string {
	if Named(h.Metric).OfAnswers {
		return english.Plural(h.Examples, "answer", "")
	}
	return english.Plural(h.Examples, "example", "")
}

// marks describe a trained model that is not clearly better than its baseline.
var marks = map[Standing]string{Unclear: "may have learned nothing", NoBetter: "has learned nothing", FarWorse: "has diverged"}

// Mark returns a warning, such as "has learned nothing", or "" if the model has clearly learned something.
func (h Headline) Mark() string {
	mark := marks[h.Standing]
	if mark != "" && h.Seeds != nil {
		mark += " with at least one seed"
	}
	return mark
}

// Doubt returns the warning of Mark as a full sentence with a reason, or "" if there is no warning.
func (h Headline) Doubt() string {
	evidence := h.examples()
	if h.Groups > 0 {
		evidence = english.Plural(h.Groups, "group", "") + " of examples"
	}

	if h.RareClass != "" {
		evidence += fmt.Sprintf(", only %d of them of the class %q", h.RareExamples, h.RareClass)
	}

	var reason string
	switch h.Standing {
	case Unclear:
		reason = cmp.Or(h.AnswerFault, fmt.Sprintf("with %s, its lead over %s may be due to chance", evidence, h.Baseline))
	case NoBetter:
		reason = h.Baseline + " is about as good, or better"
	case FarWorse:
		reason = "its loss is far above that of " + h.Baseline
	default:
		return ""
	}
	return "the model " + h.Mark() + ": " + reason
}

// MeanOverSeeds returns the headline of runs that differ only by their seed. It averages the scores and the bounds of
// their intervals. The comparison with the baseline (Standing) is that of the worst run.
func MeanOverSeeds(runs []Headline) Headline {
	mean := runs[0]
	n := float64(len(runs))
	if len(runs) == 1 {
		return mean
	}

	worstLast := []Standing{Better, "", Unclear, NoBetter, FarWorse}
	mean.Estimate = Estimate{}
	mean.Right = nil

	for _, h := range runs {
		mean.Value += h.Value / n
		mean.Low += h.Low / n
		mean.High += h.High / n
		mean.Seeds = append(mean.Seeds, h.Value)

		if slices.Index(worstLast, h.Standing) > slices.Index(worstLast, mean.Standing) {
			mean.Standing = h.Standing
			mean.AnswerFault = h.AnswerFault
		}
	}
	return mean
}
