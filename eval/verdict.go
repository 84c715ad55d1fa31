package eval

import (
	"regexp"
	"strings"

	"carillon/metrics"
)

// Judged returns the Scores with their Headline and their Verdict: how the model compares with the column Baseline and, if
// it has generated answers, with the simple ones. This takes much longer than Scores.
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
	add := func(m metrics.Match, b baseline) {
		if m, ok := r.match(m, b); ok {
			s.Verdict = append(s.Verdict, m)
		}
	}
	if r.Baseline != "" {
		add(metrics.Match{Column: r.Baseline}, column(r.Baseline))
	}
	if _, ok := s.Values[metrics.RewardMargin]; ok {
		add(metrics.Match{Simple: metrics.LongerAnswer}, longerAnswer)
	}
	if s.Answers > 0 {
		add(metrics.Match{Simple: metrics.CopyInput}, copyInput)
	}
	if s.TFIDF != nil {
		add(metrics.Match{Simple: metrics.TFIDF}, byWords)
	}
	if s.FirstSentence != nil {
		add(metrics.Match{Simple: metrics.FirstSentence}, firstSentence)
	}
	return s
}

// match fills in a Match. ok is false if no record has a prediction of both sides.
func (r *Result) match(m metrics.Match, b baseline) (_ metrics.Match, ok bool) {
	ours, theirs := r.beside(func(o *Outcome) (Prediction, bool) {
		p, ok := b(o)
		return p, ok && r.hasPrediction(o)
	})
	a, z := ours.Scores().Values, theirs.Scores().Values
	for _, key := range []string{r.Metric, metrics.Usual(r.Task, r.Labels).Key, metrics.RougeL} { // a baseline has no loss
		_, inOurs := a[key]
		if _, inTheirs := z[key]; inOurs && inTheirs {
			m.Metric, m.Model, m.Baseline = key, a[key], z[key]
			m.Groups, m.Margin = len(blocksOf(ours)), ours.Margin(theirs, metrics.Named(key))
			return m.Decided(), true
		}
	}
	return m, false
}

func byWords(o *Outcome) (Prediction, bool) { return *o.byWords, true }

func copyInput(o *Outcome) (Prediction, bool) {
	return Prediction{Answer: o.Example.Given()}, o.Answered
}

// sentenceEnd matches up to the end of a sentence. A leading number, as in "4.1. The", is not a sentence.
var sentenceEnd = regexp.MustCompile(`\pL.*?(?:[.!?]["')”’]*\s|[。！？])`)

func firstSentence(o *Outcome) (Prediction, bool) {
	text := o.Example.Given()
	if at := sentenceEnd.FindStringIndex(text); at != nil {
		text = text[:at[1]]
	}
	return Prediction{Answer: strings.TrimSpace(text)}, o.Answered
}

// hasSecondSentence reports whether firstSentence differs from copyInput.
func hasSecondSentence(o *Outcome) bool {
	if !o.Answered {
		return false
	}
	first, _ := firstSentence(o)
	return first.Answer != strings.TrimSpace(o.Example.Given())
}
