package eval

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"testing"

	"carillon/data/schema"
	"carillon/job/tasks"
	"carillon/predict"
)

// texts are examples to which a model gives the same probability of the label b.
type texts struct {
	probability   float64
	with, without int // how many have the label
}

func resultOf(task tasks.Task, metric string, all ...texts) *Result {
	r := &Result{Task: task, Labels: []string{"a", "b"}, Metric: metric}
	scorer := headScorerOf(task)
	for _, x := range all {
		for i := range x.with + x.without {
			o := Outcome{Example: schema.Example{Label: "a"}, Tokens: 1}
			logits := []float64{0, math.Log(x.probability / (1 - x.probability))}
			if i < x.with {
				o.Example = schema.Example{Label: "b", Labels: []string{"b"}}
			}
			if task.HasLabelLists() {
				logits[0] = -20
			}
			scorer.setTarget(&o, r.Labels)
			o.Prediction = predict.Decode(task, schema.Input{}, logits, r.Labels)
			predict.Decide(task, &o.Prediction, r.Labels, 0.5)
			r.Outcomes = append(r.Outcomes, o)
		}
	}
	return r
}

func TestBestThreshold(t *testing.T) {
	timid := []texts{{0.255, 25, 75}, {0.015, 0, 300}}
	for _, tt := range []struct {
		name   string
		result *Result
		want   float64
	}{
		{"no label reaches a half", resultOf(tasks.MultiLabel, "", timid...), 0.25},
		{"recall alone does not choose", resultOf(tasks.MultiLabel, "recall", texts{0.255, 25, 0}, texts{0.015, 1, 300}), 0.25},
		{"accuracy gains nothing", resultOf(tasks.SeqCls, "", timid...), 0.5},
		{"macro F1 does", resultOf(tasks.SeqCls, "macro_f1", timid...), 0.25},
		{"too eager", resultOf(tasks.SeqCls, "", texts{0.95, 50, 0}, texts{0.705, 0, 50}), 0.71},
		{"a gain of a few examples", resultOf(tasks.SeqCls, "", texts{0.95, 50, 0}, texts{0.705, 0, 9}, texts{0.1, 0, 41}), 0.5},
	} {
		before := slices.Clone(tt.result.Outcomes)
		if got := bestThreshold(tt.result); got != tt.want {
			t.Errorf("%s: the threshold is %v; expected %v", tt.name, got, tt.want)
		}

		if !slices.EqualFunc(before, tt.result.Outcomes, func(a, b Outcome) bool { return a.Prediction.Class == b.Prediction.Class }) {
			t.Errorf("%s: the predictions have changed", tt.name)
		}
	}
}

func TestAThresholdIsTriedAsItIsApplied(t *testing.T) {
	r := resultOf(tasks.MultiLabel, "", texts{0.2, 3, 7}, texts{0.6, 5, 2})
	r.Outcomes[0].Example.Labels = []string{"b", "unknown"}
	labelSetScorer{}.setTarget(&r.Outcomes[0], r.Labels)
	r.predictionsOnly = true

	for _, threshold := range []float64{0.1, 0.5, 0.9} {
		tried := labelSetScorer{}.atThreshold(r)(threshold)
		for _, o := range r.measured() {
			predict.Decide(r.Task, &o.Prediction, r.Labels, threshold)
		}

		if want := r.Scores().Values; !maps.Equal(tried, want) {
			t.Errorf("%v: got %v, want %v", threshold, tried, want)
		}
	}
}

func TestScoresOfProbabilities(t *testing.T) {
	for task, calibration := range map[tasks.Task]float64{tasks.SeqCls: 0.125, tasks.MultiLabel: 0.0625} {
		got := resultOf(task, "", texts{0.25, 2, 2}, texts{0.75, 3, 1}).Scores().Values
		precision := (3*0.75 + 2*0.625) / 5

		a := got["average_precision"] - precision
		b := got["calibration_error"] - calibration
		if a*a+b*b > 1e-12 {
			t.Errorf("%s: %v; expected an average precision of %v and a calibration error of %v", task, got, precision, calibration)
		}
	}
}

// Only the records of one fold gain from a low threshold, so the cross-fitted score must show no gain.
func TestAThresholdIsNotScoredOnTheRecordsThatChoseIt(t *testing.T) {
	r := resultOf(tasks.SeqCls, "", texts{0.255, 20, 0}, texts{0.95, 40, 0}, texts{0.015, 0, 40})
	for i, o := range r.measured() {
		o.Example.SplitKey = fmt.Sprint(i / 20)
	}

	fitThreshold(r)
	if s := r.Scores(); s.Threshold != 0.25 || !s.CrossFitted || s.Values["accuracy"] != 0.8 {
		t.Errorf("%+v; expected the threshold 0.25, and the accuracy 0.8 of 0.5", s)
	}
}
