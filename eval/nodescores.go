package eval

import (
	"cmp"

	"carillon/internal/strictmath"
	"carillon/job/tasks"
	"carillon/metrics"
)

// NodeLosses are the losses of a language model on its validation set, as the nodes have measured them in training.
type NodeLosses struct {
	Task          tasks.Task
	Examples      int
	Trained       int     // the examples that the model was trained on
	Before, After float64 // in nats per token, at step 0 and at the exported step

	// Start is what the model of step 0 equals: metrics.Untuned, metrics.InitFrom, or metrics.Trivial for neither.
	Start metrics.BaselineKind
}

// Scores returns the scores after training, with the verdict, and those before it. The nodes report only totals, so there is neither a
// confidence interval nor a significance test.
func (l NodeLosses) Scores() (after, before metrics.Scores) {
	after = l.scoresOf(l.After)
	before = l.scoresOf(l.Before)

	c := metrics.Comparison{
		Kind:     l.Start,
		Name:     cmp.Or(l.Start.Name(), "the model before training"),
		Metric:   metrics.Loss,
		Model:    l.After,
		Baseline: l.Before,
		Margin:   minGain * l.Before,
		Untested: true,
	}.Decided()

	headline := after.Main()
	headline.Trained = l.Trained
	headline.Baseline = c.Name
	headline.BaselineValue = l.Before

	switch {
	case l.After > untunedCeiling*l.Before:
		headline.Standing = metrics.FarWorse
	case c.Standing == metrics.Better:
		headline.Standing = metrics.Better
	case l.After < l.Before:
		headline.Standing = metrics.Unclear
	default:
		headline.Standing = metrics.NoBetter
	}

	after.Headline = &headline
	after.Comparisons = []metrics.Comparison{c}
	return after, before
}

func (l NodeLosses) scoresOf(loss float64) metrics.Scores {
	s := metrics.Scores{Task: l.Task, Records: l.Examples, Examples: l.Examples, Values: metrics.Values{}}
	s.Values.Set(metrics.Loss, loss)
	s.Values.Set(metrics.Perplexity, strictmath.Exp(loss))
	return s
}
