package metrics

import (
	"cmp"
	"fmt"
	"math"
	"reflect"
	"slices"

	"github.com/dustin/go-humanize/english"
)

// BaselineKind identifies a baseline: a way to get answers without fine-tuning.
type BaselineKind string

// The baselines that a model is compared with.
const (
	Column        BaselineKind = "column"  // predictions that the user has already
	Trivial       BaselineKind = "trivial" // a constant or random answer, or the model at step 0
	Untuned       BaselineKind = "untuned"
	InitFrom      BaselineKind = "init_from"
	Frozen        BaselineKind = "frozen"
	TFIDF         BaselineKind = "tfidf"
	CopyInput     BaselineKind = "copy_input"
	FirstSentence BaselineKind = "first_sentence"
	NoAnswer      BaselineKind = "no_answer"
	LongerAnswer  BaselineKind = "longer_answer"
)

var baselineNames = map[BaselineKind]string{
	Untuned:       "the untuned base model",
	InitFrom:      "the adapter of init_from",
	Frozen:        "a linear model on the frozen embeddings",
	TFIDF:         "TF-IDF",
	CopyInput:     "copying the input",
	FirstSentence: "the first sentence",
	NoAnswer:      "never answering",
	LongerAnswer:  "choosing the longer answer",
}

// Name describes the baseline. It returns "" for Column and Trivial, whose names depend on the data.
func (a BaselineKind) Name() string { return baselineNames[a] }

// Standing says how a model compares with a baseline.
type Standing string

// The standings.
const (
	Better  Standing = "better"
	Unclear Standing = "unclear" // the difference is not significant
	Worse   Standing = "worse"

	// These two occur only in a Headline, which compares the model with the trivial baseline.
	NoBetter Standing = "no_better" // the baseline is about as good as the model, or better
	FarWorse Standing = "far_worse" // the model's loss is far above the baseline's, so training has diverged
)

// Comparison is a paired test of a model and a baseline by one metric, on the records for which both have a prediction.
// Correlated records, such as those with the same split_by value, form a cluster, and count as one observation.
type Comparison struct {
	Kind     BaselineKind `json:"kind"`
	Name     string       `json:"name"` // the description of the baseline
	Metric   string       `json:"metric"`
	Model    float64      `json:"model"`    // the model's score
	Baseline float64      `json:"baseline"` // the baseline's score
	Groups   int          `json:"groups"`   // the number of independent clusters on which model and baseline differ
	Margin   float64      `json:"margin"`   // a larger difference is significant at p = 0.05
	Standing Standing     `json:"standing"`
	FittedTo int          `json:"fitted_to,omitempty"` // the number of training examples, for a linear baseline

	// LacksPrefix means that the baseline is a base model that got none of its task prefixes, so a lead over it proves nothing.
	LacksPrefix bool `json:"lacks_prefix,omitempty"`
	// AnswerFault is what Scores.Discount has found wrong with the model's answers.
	AnswerFault string `json:"answer_fault,omitempty"`
	// Untested means that only the two scores are known. Groups is then 0, and Margin is the smallest difference that matters.
	Untested bool `json:"untested,omitempty"`
}

// MinGroups is the smallest number of independent clusters of examples that can give a significant difference. Even a
// model that wins on five clusters out of five reaches only p = 2/2⁵ = 0.0625 in a two-sided sign test.
const MinGroups = 6

// Decided returns a copy of c whose Standing is computed from the scores, the margin and the number of clusters.
func (c Comparison) Decided() Comparison {
	hasTooFew := c.Groups < MinGroups && !c.Untested
	leadIsVoid := c.LacksPrefix || c.AnswerFault != ""

	switch gain := c.Gain(); {
	case hasTooFew || math.Abs(gain) <= c.Margin || (gain > 0 && leadIsVoid):
		c.Standing = Unclear
	case gain > 0:
		c.Standing = Better
	default:
		c.Standing = Worse
	}
	return c
}

// Gain returns by how much the model is ahead of the baseline. It is negative if the model is behind.
func (c Comparison) Gain() float64 { return Named(c.Metric).Gain(c.Model, c.Baseline) }

// StrongestFirst orders comparisons so that the baseline against which the model does worst comes first. A model that
// beats this baseline beats all of them. That claim needs no correction for multiple tests (Berger, 1982,
// intersection-union test).
func StrongestFirst(a, b Comparison) int {
	order := []Standing{Worse, Unclear, Better}

	return cmp.Or(
		cmp.Compare(slices.Index(order, a.Standing), slices.Index(order, b.Standing)),
		cmp.Compare(a.Metric, b.Metric),
		cmp.Compare(a.Gain(), b.Gain()),
	)
}

var claims = map[Standing]string{Worse: "is worse than", Unclear: "is not clearly better than", Better: "beats"}

// String returns the comparison as one sentence.
func (c Comparison) String() string {
	metric := Named(c.Metric)
	return fmt.Sprintf("%s (%s %s against %s; %s)", c.Claim(), metric.Name, metric.Format(c.Model), metric.Format(c.Baseline), c.Reason())
}

// Claim returns the outcome without figures, such as "the model beats TF-IDF".
func (c Comparison) Claim() string { return "the model " + claims[c.Standing] + " " + c.Name }

// Reason says what a difference of the scores must exceed, or why it proves nothing.
func (c Comparison) Reason() string {
	switch {
	case c.AnswerFault != "":
		return c.AnswerFault
	case c.Untested:
		return "the nodes measured both losses during training, without a significance test"
	case c.LacksPrefix:
		return "the base model got none of its task prefixes: set source_prefix"
	case c.Groups < MinGroups:
		examples := english.Plural(c.Groups, "independent example", "")
		return fmt.Sprintf("the two differ on only %s, and a significance test needs %d differences", examples, MinGroups)
	}
	return "a difference above " + Named(c.Metric).Format(c.Margin) + " is significant"
}

// Strongest returns the comparison with the strongest baseline. It is zero if there is none.
func (s Scores) Strongest() Comparison {
	if len(s.Comparisons) == 0 {
		return Comparison{}
	}
	return s.Comparisons[0]
}

// Verdict says whether the model beats the strongest baseline, in the same sentence for every command and page.
// It is "" if there is no baseline.
func (s Scores) Verdict() string {
	if len(s.Comparisons) == 0 {
		return ""
	}
	return s.Strongest().String()
}

// Discount takes back each claim that the model is better than a baseline, because its generated answers have a fault, such as "all
// its answers are empty". It does nothing if fault is "".
func (s *Scores) Discount(fault string) {
	if fault == "" {
		return
	}

	for i, c := range s.Comparisons {
		if c.Gain() > 0 {
			c.AnswerFault = fault
			s.Comparisons[i] = c.Decided()
		}
	}
	slices.SortStableFunc(s.Comparisons, StrongestFirst)

	if h := s.Headline; h != nil && h.Standing != NoBetter && h.Standing != FarWorse {
		h.Standing = Unclear
		h.AnswerFault = fault
	}
}

// Fitted returns the comparisons whose baseline is a linear model that was fitted to the training set, or nil.
func (s Scores) Fitted() (fitted []Comparison) {
	for _, c := range s.Comparisons {
		if c.FittedTo > 0 {
			fitted = append(fitted, c)
		}
	}
	return fitted
}

// KeepFittedBaselines replaces the comparisons of s with those that were recorded right after training, if s has the
// same main score, threshold and user-supplied baseline, and so repeats that evaluation. The linear baselines are
// fitted only during training, so a later evaluation would otherwise lack them. recorded may be nil.
func (s *Scores) KeepFittedBaselines(recorded *Scores) {
	if recorded == nil || recorded.Fitted() == nil {
		return
	}

	isRepeated := s.Main().String() == recorded.Main().String() && s.Threshold == recorded.Threshold
	if isRepeated && reflect.DeepEqual(s.Baseline, recorded.Baseline) {
		s.Comparisons = recorded.Comparisons
	}
}
