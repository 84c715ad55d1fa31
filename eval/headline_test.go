package eval

import (
	"fmt"
	"math"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"

	"carillon/data/schema"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/predict"
)

// measuredBy returns the result of a model with a head that computes the given outputs for each example.
func measuredBy(task tasks.Task, labels []string, n int, example func(i int) (schema.Example, []float64)) *Result {
	r := &Result{Task: task, Labels: labels}
	head := headScorerOf(task)
	for i := range n {
		x, outputs := example(i)
		x.From = fmt.Sprint(i)
		x.Text = strings.Join(x.Words, " ")

		o := Outcome{Example: x, Prediction: predict.Decode(task, schema.Input{Text: x.Text, Words: x.Words}, outputs, labels)}
		if task.HasThreshold(labels) {
			predict.Decide(task, &o.Prediction, labels, 0.5)
		}
		head.setTarget(&o, labels)
		o.Loss, o.Tokens = head.loss(&o, labels)
		r.Outcomes = append(r.Outcomes, o)
	}
	return r
}

// classified returns the result of a classifier of a and b. Each word of rows is a record: its class, and the
// answer. Every perGroup consecutive records share a split key. sure is the logit of the answer.
func classified(rows string, perGroup int, sure float64) *Result {
	all := strings.Fields(rows)
	return measuredBy(tasks.SeqCls, []string{"a", "b"}, len(all), func(i int) (schema.Example, []float64) {
		logits := make([]float64, 2)
		logits[all[i][1]-'a'] = sure
		return schema.Example{Label: all[i][:1], SplitKey: fmt.Sprint(i / perGroup)}, logits
	})
}

func TestHeadlines(t *testing.T) {
	n := strings.Repeat
	byAuthor := n("aa ", 40) + n("bb ", 40) + n("ab ", 40) + n("bb ", 40)
	rare := classified(n("aa ", 380)+n("ab ", 70)+n("ba ", 10)+n("bb ", 40), 1, 1)
	rare.Metric = metrics.MacroF1

	numbers := func(slope float64) *Result {
		return measuredBy(tasks.Regression, nil, 40, func(i int) (schema.Example, []float64) {
			return schema.Example{Value: float64(i % 2)}, []float64{0.5 + slope*(float64(i%2)-0.5)}
		})
	}

	labelSets := func(lead float64) *Result { // y is rare, and its probability is always below a half
		return measuredBy(tasks.MultiLabel, []string{"x", "y"}, 80, func(i int) (schema.Example, []float64) {
			if i%4 == 0 {
				return schema.Example{Labels: []string{"x", "y"}}, []float64{9, -1.1 + lead}
			}
			return schema.Example{Labels: []string{"x"}}, []float64{9, -1.1 - 3*lead}
		})
	}

	noEntities := measuredBy(tasks.TokenCls, []string{"O", "B-PER"}, 20, func(int) (schema.Example, []float64) {
		return schema.Example{Words: []string{"Ann", "is", "here"}, Labels: []string{"B-PER", "O", "O"}}, []float64{1, 0, 1, 0, 1, 0}
	})

	for _, tt := range []struct {
		name   string
		result *Result
		want   string // a regular expression for the headline and its standing
	}{
		{
			"Wilson's interval", classified(byAuthor, 1, 1),
			`^accuracy 0.7500 \(120 of 160 examples right; 95 % interval 0.6776 to 0.8107\); always answering "a" gives 0.5000 better$`,
		},
		{"four groups", classified(byAuthor, 40, 1), `right, in 4 groups; 95 % interval 0.[01]\d+ to 0.9.* unclear$`},
		{"groups that agree", classified(n("aa bb ", 80), 40, 1), `^accuracy 1.0000 .* interval 0.5101 to 1.0000.* better$`},
		{"one class", classified(n("aa ", 45)+n("ba ", 15), 1, 1), `^accuracy 0.7500 .* gives 0.7500 no_better$`},
		{"ahead by chance", classified(n("aa bb ", 11)+n("ab ba ", 9), 1, 1), ` unclear$`},
		{"level by chance", classified(n("aa ", 8)+n("ab ba bb ", 3)+n("ba ", 3), 1, 1), `^accuracy 0.5500 .* gives 0.5500 no_better$`},
		{"behind by chance", classified(n("aa ab ba bb ", 5)+n("aa ab ", 2)+"bb ab", 1, 1), `^accuracy 0.5000 .* no_better$`},
		{"diverged", classified(n("aa ", 45)+n("ba ", 15), 1, 1e6), ` far_worse$`},
		{"a rare class costs accuracy", rare, `^macro F1 0.7024 \(500 examples; 95 % interval 0.6\d+ to 0.7\d+\); .* gives 0.4737 better$`},
		{"numbers", numbers(0.8), `^mean squared error 0.01 .*; always answering the mean gives 0.25 better$`},
		{"the mean", numbers(0), ` no_better$`},
		{"labels below the threshold", labelSets(1), `^micro F1 0.8889 .*; always answering "x" gives 0.8889 better$`},
		{"the labels' frequencies", labelSets(0), ` no_better$`},
		{"no entity", noEntities, `^entity F1 0.0000 \(20 examples; 95 % .*; always answering "O" gives 0.0000 no_better$`},
	} {
		h := tt.result.Judged().Main()
		if got := fmt.Sprint(h, " ", h.Standing); !regexp.MustCompile(tt.want).MatchString(got) {
			t.Errorf("%s: %s\nwant %s", tt.name, got, tt.want)
		}
	}
}

func TestAnUnclearVerdictNamesItsFewRareExamples(t *testing.T) {
	r := classified(strings.Repeat("aa ", 40)+"ab bb bb ba ba ba", 1, 2)
	r.Metric = metrics.MacroF1

	if got := r.Judged().Main().Doubt(); !strings.Contains(got, `with 46 examples, only 5 of them of the class "b"`) {
		t.Error(got)
	}
}

func TestTheIntervalOfTheLossFollowsGroups(t *testing.T) {
	rows := strings.Repeat("aa ", 40) + strings.Repeat("ab ", 40) + strings.Repeat("bb ", 80)
	alone := classified(rows, 1, 1).Scores().Intervals[metrics.Loss]
	grouped := classified(rows, 40, 1).Scores().Intervals[metrics.Loss]

	if grouped[1]-grouped[0] < 5*(alone[1]-alone[0]) {
		t.Errorf("%v for four groups, and %v for independent records", grouped, alone)
	}
}

func TestTheIntervalOfFoldsKnowsHowTheyDiffer(t *testing.T) {
	folds := []*Result{classified(strings.Repeat("aa bb ", 20), 1, 1), classified(strings.Repeat("aa ba ", 20), 1, 1)}
	m := metrics.Named(metrics.Accuracy)
	pooled := metrics.Estimate{Value: 0.75, Low: 0.65, High: 0.85}

	if e, scores := OverFolds(m, pooled, folds); e.Low >= 0.5 || fmt.Sprint(scores) != "[1 0.5]" {
		t.Errorf("%v for the scores %v", e, scores)
	}
	if e, scores := OverFolds(m, pooled, folds[:1]); e != pooled || scores != nil {
		t.Errorf("one fold gives %v and %v", e, scores)
	}
}

// Random answers have a higher macro F1 than a constant one.
func TestGuessingIsRarelyTakenForLearning(t *testing.T) {
	random := rand.New(rand.NewPCG(5, 6))
	learned := 0
	for range 40 {
		var rows string
		for range 60 {
			rows += fmt.Sprintf("%c%c ", 'a'+random.IntN(2), 'a'+random.IntN(2))
		}

		if h, _ := classified(rows, 1, 1).Headline(metrics.Named(metrics.MacroF1)); h.Standing == metrics.Better {
			learned++
		}
	}

	if learned > 4 {
		t.Errorf("%d of 40 coins have learned something", learned)
	}
}

func TestALanguageModelStandsBesideItsBase(t *testing.T) {
	withLoss := func(loss float64) *Result {
		r := &Result{Task: tasks.CausalLM}
		for i := range 9 {
			r.Outcomes = append(r.Outcomes, Outcome{Example: schema.Example{From: fmt.Sprint(i)}, Loss: loss + float64(i-4)/10, Tokens: 1})
		}
		return r
	}

	for loss, want := range map[float64]metrics.Standing{2: metrics.Better, 2.99: metrics.NoBetter, 7: metrics.FarWorse} {
		r := withLoss(loss)
		r.Untuned = withLoss(3)
		if h := r.Judged().Main(); h.Standing != want || !strings.HasSuffix(h.String(), "; the untuned base model gives 3.0000") {
			t.Errorf("%v: %s, want %s", h, h.Standing, want)
		}
	}
}

func TestALowerLossIsNotCalledBetterBesideWorseAnswers(t *testing.T) {
	answering := func(answer string, loss float64) *Result {
		r := &Result{Task: tasks.CausalLM}
		for i := range 9 {
			r.Outcomes = append(r.Outcomes, Outcome{
				Example:    schema.Example{Prompt: fmt.Sprint("question ", i), Completion: "a b c d"},
				Prediction: predict.Prediction{Answer: answer},
				Answered:   true,
				Loss:       loss,
				Tokens:     1,
			})
		}
		return r
	}

	for answer, want := range map[string]metrics.Standing{"a b c": metrics.Better, "a": ""} {
		r := answering(answer, 2)
		r.Untuned = answering("a b", 3)
		if h, _ := r.Headline(metrics.Named(metrics.RougeL)); h.Standing != want {
			t.Errorf("%s is called %q, want %q", h, h.Standing, want)
		}
	}
}

// Each label that occurs or is predicted counts in the macro F1, as in scikit-learn and seqeval.
func TestUnknownLabelsAreMistakes(t *testing.T) {
	labelSets := measuredBy(tasks.MultiLabel, []string{"x", "y"}, 2, func(i int) (schema.Example, []float64) {
		return schema.Example{Labels: [][]string{{"x"}, {"z", "X"}}[i]}, []float64{1, -1}
	})
	words := measuredBy(tasks.TokenCls, []string{"O", "B-PER"}, 1, func(int) (schema.Example, []float64) {
		return schema.Example{Words: []string{"Ann", "Rome"}, Labels: []string{"B-PER", "B-LOC"}}, []float64{0, 1, 1, 0}
	})

	loss := math.Log1p(math.Exp(-1))
	for _, tt := range []struct {
		result  *Result
		unknown string
		want    metrics.Values
	}{
		{classified("aa bb ca db", 1, 1), "{2 [c d]}", metrics.Values{metrics.Accuracy: 0.5, metrics.MacroF1: 1.0 / 3, metrics.Loss: loss}},
		{labelSets, "{1 [z]}", metrics.Values{metrics.MicroF1: 0.8, metrics.MacroF1: 0.5, metrics.Accuracy: 0.5, metrics.Loss: loss}},
		{words, "{1 [B-LOC]}", metrics.Values{metrics.EntityF1: 2.0 / 3, metrics.Recall: 0.5, metrics.Loss: loss}},
	} {
		s := tt.result.Judged()
		if fmt.Sprint(s.Unknown) != tt.unknown || s.Examples != s.Records {
			t.Errorf("%s: %+v; want the unknown %s", s.Task, s, tt.unknown)
		}
		for key, want := range tt.want {
			if math.Abs(s.Values[key]-want) > 1e-9 {
				t.Errorf("%s: %s is %v, want %v", s.Task, key, s.Values[key], want)
			}
		}
	}
	if err := checkAnyKnown(classified("ca db", 1, 1)); err == nil || !strings.Contains(err.Error(), `has "c"; expected one of "a", "b"`) {
		t.Errorf("without any known class the error is %v", err)
	}
}

func TestStepZeroDoesNotDependOnTheName(t *testing.T) {
	for name, atStepZero := range map[string]bool{startName: false, "renamed": true} {
		r := subset(&Result{Model: name, Task: tasks.DPO, atStepZero: atStepZero}, nil)

		if _, ok := (preferenceScorer{}).trivial(r); ok == atStepZero {
			t.Errorf("%s: has a baseline: %v", name, ok)
		}
		if got, _ := untunedBaseline(&Result{Task: tasks.GRPO, Untuned: r}); (got.name == startName) != atStepZero {
			t.Errorf("%s: the baseline is called %q", name, got.name)
		}
	}
}
