package eval

import (
	"carillon/data"
	"carillon/metrics"
)

// Pool joins the evaluations of folds, which have the same labels.
func Pool(folds []*Result) *Result {
	all := *folds[0]
	all.Outcomes = nil
	var untuned []*Result
	for _, r := range folds {
		untuned = append(untuned, r.Untuned)
		all.Outcomes = append(all.Outcomes, r.Outcomes...)
		if r.Threshold != all.Threshold {
			all.Threshold = 0
		}
	}
	if all.Untuned != nil {
		all.Untuned = Pool(untuned)
	}
	return &all
}

// OverFolds returns the estimate of pooled folds with an interval that knows how they differ, and the score of each. With
// one fold, or if one lacks the metric, the estimate is unchanged and there are no scores.
func OverFolds(m metrics.Metric, pooled metrics.Estimate, folds []*Result) (_ metrics.Estimate, scores []float64) {
	for _, r := range folds {
		x, ok := r.Scores().Values[m.Key]
		if !ok || len(folds) == 1 {
			return pooled, nil
		}
		scores = append(scores, x)
	}
	return m.OverFolds(pooled, scores), scores
}

// InOrderOf returns the pooled folds of a recipe's first datasets in the order of the data, and with the records that
// are in no fold's validation set.
func (r *Result) InOrderOf(c *data.Corpus, datasets int) *Result {
	byPlace := map[string][]Outcome{}
	ordered := *r
	for _, o := range r.Outcomes {
		byPlace[o.Example.From] = append(byPlace[o.Example.From], o)
	}
	ordered.Outcomes = nil
	for _, x := range c.Examples() {
		o := Outcome{Example: x, LeftOut: "only trained on"}
		if own := byPlace[x.From]; len(own) > 0 {
			o = own[0]
			byPlace[x.From] = own[1:]
		} else if isTest := x.Validation && datasets < len(c.Sources()); isTest || x.Copied {
			continue
		}
		ordered.Outcomes = append(ordered.Outcomes, o)
	}
	for _, s := range c.Sources()[:datasets] {
		if s.Replay {
			continue
		}
		ordered.Outcomes = append(ordered.Outcomes, newOutcomes(&Data{Skipped: s.Skipped, Incomplete: s.Incomplete})...)
	}
	return &ordered
}
