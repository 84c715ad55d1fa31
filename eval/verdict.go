package eval

import (
	"fmt"
	"slices"

	"carillon/data/schema"
	"carillon/job/tasks"
	"carillon/metrics"
)

// Judged returns the Scores, and adds the main metric's confidence interval and the significance tests against all
// baselines. This takes much longer than Scores.
func (r *Result) Judged() metrics.Scores {
	s := r.Scores()

	key := s.Values.FirstOf(r.Metric, metrics.Usual(r.Task, r.Labels).Key, metrics.Loss)
	if h, ok := r.Headline(metrics.Named(key)); ok {
		s.Headline = &h
		s.SetInterval(h.Metric, h.Estimate)
	}

	if _, known := s.Intervals[metrics.Accuracy]; !known && r.Task == tasks.SeqCls && s.ByLabel() != nil {
		e, _ := r.Estimate(metrics.Named(metrics.Accuracy))
		s.SetInterval(metrics.Accuracy, e)
	}

	if s.Headline != nil {
		s.Comparisons = comparisons(r, s)
	}
	s.Discount(r.AnswerFault)
	return s
}

// comparisons compares the result, which has the scores s, with each baseline. The strongest baseline comes first.
func comparisons(r *Result, s metrics.Scores) (all []metrics.Comparison) {
	add := func(kind metrics.BaselineKind, name string, ours, theirs *Result) {
		if c, ok := compare(ours, theirs, r.Metric); ok {
			c.Kind = kind
			c.Name = name
			c.FittedTo = r.fittedTo[kind]
			c.LacksPrefix = kind == metrics.Untuned && theirs.lacksPrefix
			all = append(all, c.Decided())
		}
	}
	addBaseline := func(kind metrics.BaselineKind, name string, b baseline) {
		ours, theirs := pairWith(r, func(o *Outcome) (baselineOutput, bool) {
			p, ok := b(o)
			return p, ok && r.hasPrediction(o)
		})
		add(kind, name, ours, theirs)
	}

	if r.Baseline != "" {
		addBaseline(metrics.Column, fmt.Sprintf("the column %q", r.Baseline), column(r.Baseline))
	}

	if t, ok := trivialOf(r); ok {
		kind := metrics.Trivial
		if t.name == untunedName {
			kind = metrics.Untuned
		}
		add(kind, t.name, r, t.result)
	}
	if r.start != nil {
		add(metrics.InitFrom, metrics.InitFrom.Name(), r, r.start)
	}
	for _, kind := range []metrics.BaselineKind{metrics.Untuned, metrics.InitFrom, metrics.TFIDF, metrics.Frozen} {
		addBaseline(kind, kind.Name(), storedBaseline(kind))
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
	if slices.ContainsFunc(r.examples(), schema.Example.IsUnanswerable) {
		addBaseline(metrics.NoAnswer, metrics.NoAnswer.Name(), noAnswer)
	}

	slices.SortStableFunc(all, metrics.StrongestFirst)
	return all
}

// compare runs a paired test on two results for the same records, by the wanted metric if both have it. ok is
// false if they have no metric in common, for example because they have no records.
func compare(ours, theirs *Result, wanted string) (c metrics.Comparison, ok bool) {
	ourScores := ours.Scores().Values
	theirScores := theirs.Scores().Values

	// Fall back on the task's usual metric, and then on ROUGE-L. A language model's baseline, such as copying the
	// prompt, may have answers but no loss, so the two can be compared only by their answers.
	ofAnswers := metrics.RougeL
	if slices.ContainsFunc(ours.examples(), schema.Example.IsUnanswerable) {
		ofAnswers = metrics.TokenF1 // ROUGE gives a rightly empty answer no credit.
	}

	for _, key := range []string{wanted, metrics.Usual(ours.Task, ours.Labels).Key, ofAnswers} {
		_, inOurs := ourScores[key]
		_, inTheirs := theirScores[key]
		if !inOurs || !inTheirs {
			continue
		}

		c = metrics.Comparison{Metric: key, Model: ourScores[key], Baseline: theirScores[key]}
		c.Groups = differingClusters(ours, theirs, metrics.Named(key))
		c.Margin = ours.Margin(theirs, metrics.Named(key))
		return c, true
	}
	return c, false
}

// differingClusters returns the sample size of a paired test. Correlated records, such as those with the same
// split_by value, form a cluster and count once. A record does not count if both classifiers predict the same for it.
func differingClusters(ours, theirs *Result, metric metrics.Metric) int {
	if hasExactTest(ours, theirs, metric) {
		return discordantPairs(ours, theirs)
	}

	isOfDecisions := metric.Key == metrics.EntityF1 || slices.Contains(thresholdMetrics, metric.Key)
	if !ours.Task.HasClasses() || !isOfDecisions {
		_, clusters := sampleSize(ours, metric)
		return clusters
	}

	clusters := map[string]bool{}
	theirOutcomes := theirs.measured()
	for i, o := range ours.measured() {
		their := theirOutcomes[i].Prediction
		if o.Prediction.Class != their.Class || !slices.Equal(o.Prediction.Labels, their.Labels) {
			clusters[o.cluster()] = true
		}
	}
	return len(clusters)
}
