package report

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/run"
	"carillon/train"
)

func TestOtherRate(t *testing.T) {
	usual := recipe.LearningRate(job.Tuning{Method: "lora"}, "", 0)
	for _, tt := range []struct {
		name             string
		rate, last, want float64
	}{
		{"far too low", usual / 100, 1, usual},
		{"far too high", usual * 100, 2, usual},
		{"the default", usual, 1, usual / 3},
		{"low, but the loss has risen", usual / 100, 2, usual / 300},
	} {
		v := Training{Spec: job.Spec{
			Tuning:       job.Tuning{Method: "lora"},
			Optimization: job.Optimization{LearningRate: tt.rate},
		}, Curve: []train.Metrics{{Loss: 1}, {Loss: tt.last}}}
		if got := v.otherRate(); usual == 0 || got < 0.99*tt.want || got > 1.01*tt.want {
			t.Errorf("%s: %g, want %g", tt.name, got, tt.want)
		}
	}
}

// answered returns the scores of a classifier of the classes good and bad: [true class][predicted class].
func answered(counts [2][2]int) *metrics.Scores {
	c := metrics.Confusion{counts[0][:], counts[1][:]}
	tallies := c.Tallies()
	s := &metrics.Scores{
		Task:      tasks.SeqCls,
		Labels:    []string{"good", "bad"},
		Confusion: c,
		Examples:  tallies.Sum().Support,
		Values:    metrics.Values{metrics.Accuracy: tallies.Accuracy()},
	}
	s.Values.Set(metrics.MacroF1, tallies.MacroF1())
	s.Values.Set(metrics.Matthews, tallies.Matthews())
	return s
}

// judged returns scores with a headline that has a standing.
func judged(s *metrics.Scores, standing metrics.Standing) *metrics.Scores {
	h := s.Main()
	h.Baseline = "the baseline"
	h.BaselineValue = 0.5
	h.Standing = standing
	s.Headline = &h
	return s
}

func TestARunWithoutSignalIsNotToldToGoOn(t *testing.T) {
	training := Training{Task: tasks.GRPO, Curve: make(run.Curve, fewSteps)}
	training.Spec.Datasets = []job.Dataset{{}}
	for i := range training.Curve {
		training.Curve[i].Objective = map[string]float64{"frac_reward_zero_std": 1}
	}

	if advice := training.Advise(); advice != nil {
		t.Errorf("advice %+v, want only the warning", advice)
	}
}

func TestAdvice(t *testing.T) {
	constant := func(standing metrics.Standing) *metrics.Scores {
		return judged(answered([2][2]int{{30, 0}, {30, 0}}), standing)
	}

	for _, tt := range []struct {
		name, method string
		record       run.Record
		want         string // a regular expression for the summary and the advice
	}{
		{
			"good", "lora", run.Record{Scores: judged(answered([2][2]int{{29, 1}, {1, 29}}), metrics.Better)},
			`\naccuracy 0.9667 .* gives 0.5000\nmacro F1 0.9667, Matthews 0.9333 <nil>$`,
		},
		{"one class", "lora", run.Record{Scores: constant(metrics.NoBetter)}, `has learned nothing.*\[learning_rate=\S+\]`},
		{"ahead by chance", "lora", run.Record{Scores: constant(metrics.Unclear)}, `may have learned nothing`},
		{"rare class missed", "lora", run.Record{Scores: answered([2][2]int{{450, 0}, {45, 5}})}, `rare class "bad".*balance=weights`},
		{"no learning rate", "feature", run.Record{Scores: constant(metrics.NoBetter)}, `\[method=lora`},
		{"too short", "lora", run.Record{Steps: 2, Scores: constant(metrics.NoBetter)}, `max_steps=100`},
		{"short, at the default rate", "lora", run.Record{Steps: 30, Scores: constant(metrics.NoBetter)}, `max_steps=100`},
		{"short, but diverged", "lora", run.Record{Steps: 30, Scores: constant(metrics.FarWorse)}, `has diverged.*\[learning_rate=`},
		{"not evaluated", "lora", run.Record{}, `\nsha256  <nil>$`},
	} {
		tt.record.Steps = cmp.Or(tt.record.Steps, 100)
		r, err := recipe.New("base", job.Dataset{}).With("method=" + tt.method)
		if tt.record.Scores != nil {
			r, err = r.With("task_type=" + string(tt.record.Scores.Task))
		}

		summary := strings.Join(Summary(&run.Run{Record: tt.record}, true), "\n")
		got := fmt.Sprint(summary, " ", Training{Record: tt.record, Spec: r.Spec(), Curve: steps()}.Advise())
		if !regexp.MustCompile(tt.want).MatchString(got) {
			t.Errorf("%s: %q, %v; want %s", tt.name, got, err, tt.want)
		}
	}
}

func TestACollapseIsToldFromOverconfidence(t *testing.T) {
	for _, tt := range []struct {
		name                 string
		training, validation []float64 // the losses of each epoch
		want                 string
	}{
		{"collapsed", []float64{0.7, 0.1, 0.7}, []float64{0.5, 0.2, 0.7}, `collapsed.*after step 40.*\[load_best_model_at_end=true\]`},
		{"without evaluations", []float64{0.7, 0.1, 0.7}, nil, `collapsed.*\[learning_rate=`},
		{"between evaluations", []float64{0.7, 0.1, 0.7}, []float64{0.7, 0.7, 0.7}, `collapsed.*\[learning_rate=`},
		{"overconfident", []float64{0.7, 0.1, 0.01}, []float64{0.5, 0.4, 1.5}, `<nil>`},
		{"hard batches", []float64{0.7, 0.1, 0.6}, []float64{0.5, 0.2, 0.2}, `<nil>`},
		{"recovered", []float64{0.7, 0.01, 0.6}, []float64{0.5, 0.0001, 0.001}, `<nil>`},
		{"never learned", []float64{0.7, 0.7, 2}, []float64{0.7, 0.7, 2}, `learned nothing`},
	} {
		const epoch = 20

		var training Training
		training.Spec.Method = "lora"
		training.Spec.TaskType = tasks.SeqCls
		training.Spec.Datasets = []job.Dataset{{}}

		for i := range epoch * len(tt.training) {
			training.Curve = append(training.Curve, train.Metrics{Loss: tt.training[i/epoch]})
			training.Curve[i].Step = uint64(i + 1)
		}
		for i, loss := range tt.validation {
			training.Curve[epoch*(i+1)-1].EvalLoss = &loss
		}

		if got := fmt.Sprint(training.Advise()); !regexp.MustCompile(tt.want).MatchString(got) {
			t.Errorf("%s: %s; want %s", tt.name, got, tt.want)
		}
	}
}

func TestAModelThatOverfitsIsNotToldToTrainLonger(t *testing.T) {
	for lastLoss, want := range map[float64]string{1.9: "Try more steps", 3: "Try more examples"} {
		scores := judged(answered([2][2]int{{5, 5}, {5, 5}}), metrics.NoBetter)
		training := Training{Steps: 10, Task: tasks.CausalLM, Scores: scores}
		training.Spec.Datasets = []job.Dataset{{}}

		for i := range 10 {
			training.Curve = append(training.Curve, train.Metrics{Loss: float64(10 - i)})
			training.Curve[i].Step = uint64(i + 1)
		}
		training.Curve[4].EvalLoss = new(2.0)
		training.Curve[9].EvalLoss = &lastLoss

		if advice := training.Advise(); advice == nil || !strings.Contains(advice.Text, want) {
			t.Errorf("with the last validation loss %g: advice %+v, want %q", lastLoss, advice, want)
		}
	}
}
