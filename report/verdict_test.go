package report

import (
	"cmp"
	"regexp"
	"testing"

	"carillon/cluster/launch"
	"carillon/cluster/leader"
	"carillon/job"
	"carillon/model/infer"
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
		v := Run{Spec: job.Spec{Method: "lora", LearningRate: tt.rate}, Steps: []leader.Metrics{{Loss: 1}, {Loss: tt.last}}}
		if got := v.otherRate(); usual == 0 || got < 0.99*tt.want || got > 1.01*tt.want {
			t.Errorf("%s: %g, want %g", tt.name, got, tt.want)
		}
	}
}

// answered returns the evaluation of a classifier of the classes good and bad: [true class][predicted class].
func answered(counts [2][2]int) *infer.Loss {
	l := &infer.Loss{Task: job.SeqCls, Labels: []string{"good", "bad"}}
	for i := range 4 {
		for range counts[i/2][i%2] {
			l.Add(float64(i/2), float64(i%2))
			l.Examples++
		}
	}
	return l
}

func TestVerdict(t *testing.T) {
	for _, tt := range []struct {
		name, method string
		run          Run
		want         string // a regular expression
	}{
		{"good", "lora", Run{HeldOut: answered([2][2]int{{29, 1}, {1, 29}})}, `^accuracy 0.9667 .* gives 0.5000\n$`},
		{"one class", "lora", Run{HeldOut: answered([2][2]int{{30, 0}, {30, 0}})}, `has learned nothing.*\n  carillon train 'my run/j.yaml' --set learning_rate=\S+ --out 'my run-2'\n$`},
		{"ahead by chance", "lora", Run{HeldOut: answered([2][2]int{{130, 120}, {120, 130}})}, `may have learned nothing`},
		{"rare class missed", "lora", Run{HeldOut: answered([2][2]int{{450, 0}, {45, 5}})}, `rare class "bad".*\n.*balance=weights`},
		{"rare class found", "lora", Run{HeldOut: answered([2][2]int{{380, 70}, {10, 40}})}, `^accuracy 0.8400 .* gives 0.9000\n$`},
		{"no learning rate", "feature", Run{HeldOut: answered([2][2]int{{30, 0}, {30, 0}})}, `--set method=lora`},
		{"the mean", "lora", Run{HeldOut: &infer.Loss{Task: job.Regression, Truth: []float64{1, 3}, Predicted: []float64{2, 2}}}, `learned nothing: always answering the mean`},
		{"better than the base", "lora", Run{BaseLoss: new(3.0)}, `^held-out loss 2.0000; the untuned base model has 3.0000\n$`},
		{"like the base", "lora", Run{BaseLoss: new(2.001)}, `learned nothing: the untuned base`},
		{"too short", "lora", Run{Result: launch.Result{Steps: 2}, BaseLoss: new(2.001)}, `--set max_steps=100`},
		{"short, at the default rate", "lora", Run{Result: launch.Result{Steps: 30}, BaseLoss: new(2.001)}, `--set max_steps=100`},
		{"not evaluated", "lora", Run{}, `^$`},
	} {
		r := tt.run
		r.Result = launch.Result{Job: "j", Steps: cmp.Or(r.Result.Steps, 100), OutputDir: "my run", HeldOutLoss: new(2.0)}
		r.Spec, r.Steps = job.New("j.yaml", "base", tt.method, job.Dataset{}), steps()
		if got := r.Verdict(); !regexp.MustCompile(tt.want).MatchString(got) {
			t.Errorf("%s: %q, want %s", tt.name, got, tt.want)
		}
	}
}
