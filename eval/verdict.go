package eval

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"carillon/metrics"
	"carillon/predict"
)

// Judged returns the Scores with their Headline and their Comparisons. This takes much longer than Scores.
func (r *Result) Judged() metrics.Scores {
	s := r.Scores()
	if h, ok := r.Headline(metrics.Named(s.Values.FirstOf(r.Metric, metrics.Usual(r.Task, r.Labels).Key, metrics.Loss))); ok {
		s.Headline = &h
		s.SetInterval(h.Metric, h.Estimate)
	}
	if _, known := s.Intervals[metrics.Accuracy]; !known && s.Confusion != nil {
		e, _ := r.Estimate(metrics.Named(metrics.Accuracy))
		s.SetInterval(metrics.Accuracy, e)
	}

	if s.Headline != nil {
		s.Comparisons = r.comparisons(s)
	}
	return s
}

// comparisons compares the result, which has the scores s, with each alternative. The strongest comes first.
func (r *Result) comparisons(s metrics.Scores) (all []metrics.Comparison) {
	add := func(kind metrics.Alternative, name string, ours, theirs *Result) {
		if c, ok := compare(ours, theirs, r.Metric); ok {
			c.Alternative = kind
			c.Name = name
			c.FittedTo = r.fittedTo[kind]
			all = append(all, c)
		}
	}
	addBaseline := func(kind metrics.Alternative, name string, b baseline) {
		ours, theirs := r.beside(func(o *Outcome) (baselineOutput, bool) {
			p, ok := b(o)
			return p, ok && r.hasPrediction(o)
		})
		add(kind, name, ours, theirs)
	}

	if r.Baseline != "" {
		addBaseline(metrics.Column, fmt.Sprintf("the column %q", r.Baseline), column(r.Baseline))
	}

	if t, ok := r.trivial(); ok {
		kind := metrics.Trivial
		if t.name == untunedName {
			kind = metrics.Untuned
		}
		add(kind, t.name, r, t.result)
	}
	if r.start != nil {
		add(metrics.InitFrom, metrics.InitFrom.Name(), r, r.start)
	}
	for _, kind := range []metrics.Alternative{metrics.Untuned, metrics.InitFrom, metrics.TFIDF, metrics.Frozen} {
		addBaseline(kind, kind.Name(), alternative(kind))
	}

	if _, ok := s.Values[metrics.RewardMargin]; ok {
		addBaseline(metrics.LongerAnswer, metrics.LongerAnswer.Name(), longerAnswer)
	}
	if s.Answers > 0 {
		addBaseline(metrics.CopyInput, metrics.CopyInput.Name(), copyInput)
	}
	if s.FirstSentence != nil {
		addBaseline(metrics.FirstSentence, metrics.FirstSentence.Name(), firstSentence)
	}

	slices.SortStableFunc(all, metrics.StrongestFirst)
	return all
}

// compare runs a paired test on two results for the same records, by the wanted metric if both have it. ok is false if they
// have no metric in common, as without any record.
func compare(ours, theirs *Result, wanted string) (c metrics.Comparison, ok bool) {
	ourScores := ours.Scores().Values
	theirScores := theirs.Scores().Values

	for _, key := range []string{wanted, metrics.Usual(ours.Task, ours.Labels).Key, metrics.RougeL} { // A baseline may have no loss.
		_, inOurs := ourScores[key]
		_, inTheirs := theirScores[key]
		if !inOurs || !inTheirs {
			continue
		}

		metric := metrics.Named(key)
		c = metrics.Comparison{
			Metric:   key,
			Model:    ourScores[key],
			Baseline: theirScores[key],
			Groups:   differingGroups(ours, theirs, metric),
			Margin:   ours.Margin(theirs, metric),
		}
		return c.Decided(), true
	}
	return c, false
}

// differingGroups returns metrics.Comparison.Groups. As in McNemar's test, a record to which two classifiers give the same
// answer is no evidence for either.
func differingGroups(ours, theirs *Result, metric metrics.Metric) int {
	a := ours.measured()
	b := theirs.measured()

	isOfDecisions := metric.Key == metrics.EntityF1 || slices.Contains(thresholdMetrics, metric.Key)
	if !ours.Task.HasClasses() || !isOfDecisions {
		_, groups := ours.sampleFor(metric)
		return groups
	}

	groups := map[string]bool{}
	for i, o := range a {
		if o.Prediction.Class != b[i].Prediction.Class || !slices.Equal(o.Prediction.Labels, b[i].Prediction.Labels) {
			groups[o.cluster()] = true
		}
	}
	return len(groups)
}

func copyInput(o *Outcome) (baselineOutput, bool) {
	p := predict.Prediction{Answer: o.Example.Given()}
	return baselineOutput{prediction: p}, o.Answered
}

// sentenceEnd matches up to the end of a sentence. A leading number, as in "4.1. The", is not a sentence.
var sentenceEnd = regexp.MustCompile(`\pL.*?(?:[.!?]["')”’]*\s|[。！？])`)

func firstSentence(o *Outcome) (baselineOutput, bool) {
	text := o.Example.Given()
	if at := sentenceEnd.FindStringIndex(text); at != nil {
		text = text[:at[1]]
	}
	p := predict.Prediction{Answer: strings.TrimSpace(text)}
	return baselineOutput{prediction: p}, o.Answered
}

// hasSecondSentence reports whether firstSentence differs from copyInput.
func hasSecondSentence(o *Outcome) bool {
	if !o.Answered {
		return false
	}
	first, _ := firstSentence(o)
	return first.prediction.Answer != strings.TrimSpace(o.Example.Given())
}
