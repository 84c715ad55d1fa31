package eval

import (
	"math"
	"testing"

	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/predict"
)

func TestEachTaskHasAScorer(t *testing.T) {
	for _, task := range tasks.All() {
		s, ok := scorers[task]
		if !ok {
			t.Errorf("%s has no scorer: call addScorer in eval/task_%[1]s.go", task)
		}
		if _, isForHead := s.(headScorer); ok && isForHead != task.HasLabels() {
			t.Errorf("%s: its scorer is a headScorer: %v; expected %v", task, isForHead, task.HasLabels())
		}
	}
}

func TestATaskChoosesTheLossOfItsNumbers(t *testing.T) {
	usual := scorers[tasks.Regression]
	defer addScorer(tasks.Regression, usual)
	r := &Result{Task: tasks.Regression, Outcomes: []Outcome{
		{Prediction: predict.Prediction{Value: 14}, target: 10, Tokens: 1},
		{Prediction: predict.Prediction{Value: 12}, target: 20, Tokens: 1},
	}}

	absolute := numberScorer{lossOf: func(predicted, target float64) float64 { return math.Abs(predicted - target) }}
	for expected, s := range map[float64]scorer{10: usual, 3: absolute} {
		addScorer(tasks.Regression, s)
		if got := r.StandardizedLoss(job.Scale{Mean: 15, Std: 2}); got != expected {
			t.Errorf("the standardized loss is %v; expected %v", got, expected)
		}
	}
}

func TestClassesThatDifferByCaseStayApart(t *testing.T) {
	r := &Result{Task: tasks.SeqCls, Labels: []string{"US", "us"}, predictionsOnly: true, Outcomes: []Outcome{
		{target: 0, Prediction: predict.Prediction{Class: "US"}},
		{target: 1, Prediction: predict.Prediction{Class: "us"}},
	}}
	if got := r.Scores().Values["accuracy"]; got != 1 {
		t.Errorf("accuracy %v; expected 1", got)
	}
}

func TestAnEntityThatEndsInsideAWordIsWrongByCharacters(t *testing.T) {
	r := &Result{Outcomes: []Outcome{{
		Example:    schema.Example{Words: []string{"Zoë", "pays", "$4,310"}},
		labels:     []string{"B-PER", "O", "B-SUM"},
		Prediction: predict.Prediction{Entities: []predict.Entity{{Type: "PER", End: 3}, {Type: "SUM", Start: 9, End: 11}}},
	}}}
	if got := charSpanF1(r); got != 0.5 {
		t.Errorf("F1 %v; expected 0.5", got)
	}
}
