package checkpoint

import (
	"testing"

	"carillon/allreduce"
	"carillon/job"
	"carillon/job/tasks"
)

func evalOf(step uint64, loss, bad int64) (e Eval) {
	e.Step = step
	e.Counters[allreduce.Loss] = loss
	e.Counters[allreduce.BadLoss] = bad
	return e
}

func TestBestIsTheFirstOfTheLowestLosses(t *testing.T) {
	var b BestSoFar
	for _, tt := range []struct {
		eval  Eval
		best  uint64
		since int
	}{
		{evalOf(10, 0, 1), 10, 0}, // not finite, but the only one
		{evalOf(20, 900, 0), 20, 0},
		{evalOf(30, 700, 0), 30, 0},
		{evalOf(40, 700, 0), 30, 1}, // an equal one is not better
		{evalOf(50, 1, 2), 30, 2},
		{evalOf(60, 699, 0), 60, 0},
	} {
		if b = b.After(tt.eval); b.Step != tt.eval.Step || b.Best.Step != tt.best || b.Since != tt.since {
			t.Errorf("after %+v: %+v; want the best of step %d, %d since", tt.eval, b, tt.best, tt.since)
		}
	}
}

func TestTheBestIsExportedOnlyIfTheLastIsClearlyWorse(t *testing.T) {
	const unit, examples = 1 << 20, 10
	best := evalOf(10, 4*unit, 0) // a mean of 0.4
	best.Counters[allreduce.Tokens] = examples
	byBLEU := job.Spec{
		Data:       job.Data{ValSetSize: 0.2},
		Objective:  job.Objective{TaskType: tasks.Seq2SeqLM},
		Evaluation: job.Evaluation{MaxLossIncrease: 0.2, EvalSteps: 10, MetricForBestModel: "bleu"},
	}

	for _, tt := range []struct {
		spec     job.Spec
		sum, bad int64
		want     bool
	}{
		{job.Spec{MaxLossIncrease: 0.2}, 5 * unit, 0, false},
		{job.Spec{MaxLossIncrease: 0.2}, 7 * unit, 0, true},
		{job.Spec{LoadBestModelAtEnd: true}, 5 * unit, 0, true},
		{byBLEU, 14 * unit, 0, false}, // its BLEU may be the best
		{byBLEU, 0, 1, true},
	} {
		last := evalOf(20, tt.sum, tt.bad)
		last.Counters[allreduce.Tokens] = examples
		m := Manifest{Spec: tt.spec.Encode(), Eval: &last, BestSoFar: new(BestSoFar{}.After(best).After(last))}
		if got, err := m.ExportsBest(); got != tt.want || err != nil {
			t.Errorf("summed loss %d, %d not finite: %v, %v; want %v", tt.sum, tt.bad, got, err, tt.want)
		}
	}
}

func TestOnlyANewBestOrAnEarlyStopNeedsACheckpoint(t *testing.T) {
	spec := job.Spec{EvalSteps: 10, EarlyStoppingPatience: 3}
	best := BestSoFar{}.After(evalOf(20, 700, 0))

	for _, tt := range []struct {
		name  string
		known BestSoFar
		eval  Eval
		want  bool
	}{
		{"the first evaluation", BestSoFar{}, evalOf(10, 900, 0), true},
		{"a lower loss", best, evalOf(30, 699, 0), true},
		{"an equal one", best, evalOf(30, 700, 0), false},
		{"the second that is higher", best, evalOf(40, 800, 0), false},
		{"the third, although the others are not recorded", best, evalOf(50, 800, 0), true},
		{"the third, if one is recorded", best.After(evalOf(30, 800, 0)), evalOf(50, 800, 0), true},
		{"the best one, repeated", best, evalOf(20, 700, 0), true},
		{"an earlier one, repeated", best, evalOf(10, 900, 0), false},
	} {
		if got := tt.known.Needs(tt.eval, spec); got != tt.want {
			t.Errorf("%s: needed: %t, want %t", tt.name, got, tt.want)
		}
	}
}
