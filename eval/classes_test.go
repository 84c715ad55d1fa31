package eval

import (
	"encoding/json"
	"fmt"
	"testing"

	"carillon/data/schema"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/predict"
)

func TestScoresDoNotGrowWithTheSquareOfTheClasses(t *testing.T) {
	const classes = 100_000

	r := &Result{Task: tasks.SeqCls}
	for i := range classes {
		r.Labels = append(r.Labels, fmt.Sprint("class", i))
	}
	for truth, answer := range []int{0, 1, 2, 2} {
		logits := make([]float64, classes)
		logits[answer] = 1

		p := predict.Decode(r.Task, schema.Input{}, logits, r.Labels)
		r.Outcomes = append(r.Outcomes, Outcome{Prediction: p, Tokens: 1, target: float64(truth)})
	}

	s := r.Scores()
	if want := (metrics.Tally{Right: 1, Predicted: 2, Support: 1}); s.Values[metrics.Accuracy] != 0.75 || s.ByLabel()[2] != want {
		t.Errorf("the scores are %v, and the third class has %+v", s.Values, s.ByLabel()[2])
	}

	if encoded, err := json.Marshal(s); err != nil || len(encoded) > 100*classes {
		t.Errorf("the scores take %d bytes: %v", len(encoded), err)
	}
}
