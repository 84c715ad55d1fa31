package report

import (
	"cmp"
	"fmt"
	"regexp"
	"testing"

	"carillon/job"
	"carillon/metrics"
	"carillon/run"
	"carillon/train"
)

func TestOtherRate(t *testing.T) {
	usual := job.Spec{Method: "lora"}.DefaultLearningRate(0)
	for _, tt := range []struct {
		name             string
		rate, last, want float64
	}{
		{"far too low", usual / 100, 1, usual},
		{"far too high", usual * 100, 2, usual},
		{"the default", usual, 1, usual / 3},
		{"low, but the loss has risen", usual / 100, 2, usual / 300},
	} {
		v := Training{Spec: job.Spec{Method: "lora", LearningRate: tt.rate}, Curve: []train.Metrics{{Loss: 1}, {Loss: tt.last}}}
		if got := v.otherRate(); usual == 0 || got < 0.99*tt.want || got > 1.01*tt.want {
			t.Errorf("%s: %g, want %g", tt.name, got, tt.want)
		}
	}
}

// answered returns the scores of a classifier of the classes good and bad: [true class][predicted class].
func answered(counts [2][2]int) *metrics.Scores {
	c := metrics.Confusion{counts[0][:], counts[1][:]}
	s := &metrics.Scores{
		Task: job.SeqCls, Labels: []string{"good", "bad"}, Confusion: c, Examples: c.Examples(),
		Values: metrics.Values{metrics.Accuracy: c.Accuracy()},
	}
	s.Values.Set(metrics.MacroF1, c.MacroF1())
	s.Values.Set(metrics.Matthews, c.Matthews())
	return s
}

func withLoss(loss float64) *metrics.Scores {
	return &metrics.Scores{Task: job.CausalLM, Examples: 9, Values: metrics.Values{metrics.Loss: loss}}
}

func TestVerdict(t *testing.T) {
	for _, tt := range []struct {
		name, method string
		record       run.Record
		want         string // a regular expression for the summary's last line and the advice
	}{
		{"good", "lora", run.Record{Scores: answered([2][2]int{{29, 1}, {1, 29}})}, `^accuracy 0.9667 .* gives 0.5000 <nil>$`},
		{"one class", "lora", run.Record{Scores: answered([2][2]int{{30, 0}, {30, 0}})}, `has learned nothing.*\[learning_rate=\S+\]`},
		{"ahead by chance", "lora", run.Record{Scores: answered([2][2]int{{130, 120}, {120, 130}})}, `may have learned nothing`},
		{"rare class missed", "lora", run.Record{Scores: answered([2][2]int{{450, 0}, {45, 5}})}, `rare class "bad".*balance=weights`},
		{
			"rare class found", "lora", run.Record{Scores: answered([2][2]int{{380, 70}, {10, 40}})},
			`^accuracy 0.8400 .* gives 0.9000 <nil>$`,
		},
		{"no learning rate", "feature", run.Record{Scores: answered([2][2]int{{30, 0}, {30, 0}})}, `\[method=lora`},
		{
			"the mean", "lora", run.Record{Scores: &metrics.Scores{Task: job.Regression, Values: metrics.Values{metrics.R2: 0}}},
			`learned nothing: always answering the mean`,
		},
		{
			"better than the base", "lora", run.Record{Scores: withLoss(2), BaseScores: withLoss(3)},
			`^validation loss 2.0000; the untuned base model has 3.0000 <nil>$`,
		},
		{"like the base", "lora", run.Record{Scores: withLoss(2), BaseScores: withLoss(2.001)}, `learned nothing: the untuned base`},
		{"too short", "lora", run.Record{Steps: 2, Scores: withLoss(2), BaseScores: withLoss(2.001)}, `max_steps=100`},
		{"short, at the default rate", "lora", run.Record{Steps: 30, Scores: withLoss(2), BaseScores: withLoss(2.001)}, `max_steps=100`},
		{"not evaluated", "lora", run.Record{}, `^sha256  <nil>$`},
	} {
		tt.record.Steps = cmp.Or(tt.record.Steps, 100)
		recipe, err := job.NewRecipe("base", job.Dataset{}).With("method=" + tt.method)
		spec := recipe.Spec()
		if tt.record.Scores != nil {
			spec.TaskType = tt.record.Scores.Task
		}
		lines := Summary(&run.Run{Record: tt.record})
		got := fmt.Sprint(lines[len(lines)-1], " ", Training{Record: tt.record, Spec: spec.Choose(job.Facts{}), Curve: steps()}.Advise())
		if !regexp.MustCompile(tt.want).MatchString(got) {
			t.Errorf("%s: %q, %v; want %s", tt.name, got, err, tt.want)
		}
	}
}
