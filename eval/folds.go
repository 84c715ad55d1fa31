package eval

import (
	"context"

	"carillon/data"
	"carillon/metrics"
)

// Pool joins the results of the folds of a cross-validation. The folds must have the same labels.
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

// OverFolds widens the interval of a pooled estimate by the variation between the folds, and returns the score of
// each fold. If there is only one fold, or a fold lacks the metric, the estimate is unchanged and there are no
// scores.
func OverFolds(m metrics.Metric, pooled metrics.Estimate, folds []*Result) (_ metrics.Estimate, scores []float64) {
	if len(folds) == 1 {
		return pooled, nil
	}

	for _, r := range folds {
		x, ok := r.Scores().Values[m.Key]
		if !ok {
			return pooled, nil
		}
		scores = append(scores, x)
	}
	return m.OverFolds(pooled, scores), scores
}

// InOrderOf returns a copy of a result from Pool, sorted in the order of the corpus. Records that were in no fold's
// validation set get an unscored Outcome, with the reason in LeftOut. datasets is the number of training datasets, which come
// first in c.Sources.
func (r *Result) InOrderOf(ctx context.Context, c *data.Corpus, datasets int) (*Result, error) {
	examples, err := c.Examples(ctx)
	if err != nil {
		return nil, err
	}

	byPlace := map[string][]Outcome{}
	for _, o := range r.Outcomes {
		byPlace[o.Example.From] = append(byPlace[o.Example.From], o)
	}

	hasTestDatasets := len(c.Sources()) > datasets

	ordered := *r
	ordered.Outcomes = nil
	for _, x := range examples {
		if pending := byPlace[x.From]; len(pending) > 0 {
			ordered.Outcomes = append(ordered.Outcomes, pending[0])
			byPlace[x.From] = pending[1:]
			continue
		}

		isTest := x.Validation && hasTestDatasets
		if !isTest && !x.Copied {
			ordered.Outcomes = append(ordered.Outcomes, Outcome{Example: x, LeftOut: "only trained on"})
		}
	}

	// Append the records that were skipped while reading.
	for _, s := range c.Sources()[:datasets] {
		if s.Replay {
			continue
		}

		var leftOut Data
		if err := leftOut.addLeftOut(s); err != nil {
			return nil, err
		}
		ordered.Outcomes = append(ordered.Outcomes, newOutcomes(&leftOut)...)
	}
	return &ordered, nil
}
