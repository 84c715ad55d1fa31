package eval

import (
	"cmp"
	"slices"

	"gonum.org/v1/gonum/floats"

	"carillon/data"
	"carillon/job"
)

// Pool joins the evaluations of folds, which have the same labels.
func Pool(folds []*Result) *Result {
	all := *folds[0]
	all.Outcomes = nil
	for _, r := range folds {
		all.Outcomes = append(all.Outcomes, r.Outcomes...)
	}
	return &all
}

// InOrderOf returns the pooled folds of a recipe's first datasets in the order of the data, and with the records that
// no fold has held out.
func (r *Result) InOrderOf(c *data.Corpus, datasets int) *Result {
	byPlace, ordered := map[string][]Outcome{}, *r
	for _, o := range r.Outcomes {
		byPlace[o.Example.From] = append(byPlace[o.Example.From], o)
	}
	ordered.Outcomes = nil
	for _, x := range c.Examples() {
		o := Outcome{Example: x, LeftOut: "only trained on"}
		if own := byPlace[x.From]; len(own) > 0 {
			o, byPlace[x.From] = own[0], own[1:]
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

// LikelyWrong returns the records of seq_cls whose label is probably wrong, the most doubtful first. No model must have
// trained on the records that it has predicted. A record counts if another class has the highest probability, and that
// is at least the class's mean probability on its own records (confident learning: Northcutt, Jiang and Chuang, JAIR 70,
// 2021, equations 1 and 2). It must also be clearly above the label's, or a model that only guesses would doubt half of them.
func (r *Result) LikelyWrong() *Result {
	const sure = 3 // times as likely
	doubted := &Result{Model: r.Model, Task: r.Task, Labels: r.Labels}
	if r.Task.Output() != job.OneClass {
		return doubted
	}
	thresholds := r.selfConfidence()
	for _, o := range r.measured() {
		p := o.Prediction.Probabilities
		if best := floats.MaxIdx(p); p[best] >= max(thresholds[best], sure*p[int(o.target)]) {
			doubted.Outcomes = append(doubted.Outcomes, *o)
		}
	}
	slices.SortStableFunc(doubted.Outcomes, func(a, b Outcome) int { return cmp.Compare(b.Loss, a.Loss) })
	return doubted
}

// selfConfidence returns the mean probability of each class on the records that have it as their label; NaN without any.
func (r *Result) selfConfidence() []float64 {
	sums, counts := make([]float64, len(r.Labels)), make([]float64, len(r.Labels))
	for _, o := range r.measured() {
		sums[int(o.target)] += o.Prediction.Probabilities[int(o.target)]
		counts[int(o.target)]++
	}
	return floats.DivTo(sums, sums, counts)
}
