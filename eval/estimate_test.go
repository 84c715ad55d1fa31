package eval

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"gonum.org/v1/gonum/floats"

	"carillon/data/records"
	"carillon/data/schema"
	"carillon/internal/testtool"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/predict"
)

// predicted returns the outcome of a classifier of two classes that gives the second one a probability.
func predicted(i int, class, second float64) Outcome {
	p := []float64{1 - second, second}
	prediction := predict.Prediction{
		Class:         []string{"a", "b"}[floats.MaxIdx(p)],
		Probabilities: p,
		Outputs:       []float64{math.Log(p[0]), math.Log(p[1])},
	}

	return Outcome{
		Example:    schema.Example{From: fmt.Sprint(i)},
		Prediction: prediction,
		target:     class,
		Tokens:     1,
		Loss:       -math.Log(p[int(class)]),
	}
}

// simulated returns the result of a classifier on n examples, of which a fifth have the second class.
func simulated(random *rand.Rand, n int) *Result {
	r := &Result{Task: tasks.SeqCls, Labels: []string{"a", "b"}}
	for i := range n {
		class := math.Floor(random.Float64() + 0.2)
		r.Outcomes = append(r.Outcomes, predicted(i, class, 1/(1+math.Exp(1.5-2.5*class-random.NormFloat64()))))
	}
	return r
}

func TestIntervalsHoldTheTrueScore(t *testing.T) {
	testtool.Long(t)
	const samples = 100
	random := rand.New(rand.NewPCG(1, 2))
	truth := simulated(random, 50_000).Scores().Values

	for _, key := range []string{metrics.MacroF1, metrics.Matthews, metrics.ROCAUC} {
		held := 0
		for range samples {
			e, _ := simulated(random, 100).Estimate(metrics.Named(key))
			if e.Contains(truth[key]) && e.High-e.Low < 0.45 {
				held++
			}
		}
		if held < 88 {
			t.Errorf("%s: %d of %d intervals are narrow and hold %v; want about 95", key, held, samples, truth[key])
		}
	}
}

func TestAPerfectScoreHasAnInterval(t *testing.T) {
	r := &Result{Task: tasks.SeqCls, Labels: []string{"a", "b"}}
	for i := range 20 {
		r.Outcomes = append(r.Outcomes, predicted(i, float64(i%2), 0.1+0.8*float64(i%2)))
	}

	if e, ok := r.Estimate(metrics.Named(metrics.MacroF1)); !ok || e.Value != 1 || e.High != 1 || e.Low > 0.85 {
		t.Errorf("got %+v", e)
	}
	if _, ok := r.Estimate(metrics.Named(metrics.RougeL)); ok {
		t.Error("a classifier has ROUGE")
	}
}

func TestUnansweredPromptsDoNotNarrowIntervalsOrMargins(t *testing.T) {
	// answering returns a result in which only the first prompts have answers.
	answering := func(prompts int, answers ...string) *Result {
		r := &Result{Task: tasks.CausalLM}
		for i := range prompts {
			example := schema.Example{Prompt: fmt.Sprint("question ", i), Completion: "a b c d"}
			r.Outcomes = append(r.Outcomes, Outcome{Example: example, Tokens: 1})
		}

		for i, answer := range answers {
			r.Outcomes[i].Prediction = predict.Prediction{Answer: answer}
			r.Outcomes[i].Answered = true
		}
		return r
	}

	rouge := metrics.Named(metrics.RougeL)
	ours := []string{"a b", "a b c", "a b", "a b c"}
	theirs := []string{"a", "a", "a b", "a b"}

	got, _ := answering(40, ours...).Estimate(rouge)
	want, _ := answering(4, ours...).Estimate(rouge)
	if got != want || got.Low >= got.High {
		t.Errorf("the estimate is %+v, want %+v", got, want)
	}

	margin := answering(40, ours...).Margin(answering(40, theirs...), rouge)
	wantMargin := answering(4, ours...).Margin(answering(4, theirs...), rouge)
	if margin != wantMargin || margin <= 0 {
		t.Errorf("the margin is %v, want %v", margin, wantMargin)
	}
}

// For a mean, and with a block for each record, the jackknife is the paired t-test.
func TestMarginOfLossesIsThePairedTTest(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	a := simulated(random, 30)
	b := simulated(random, 30)

	var differences []float64
	for i := range a.Outcomes {
		differences = append(differences, a.Outcomes[i].Loss-b.Outcomes[i].Loss)
	}

	slices.Reverse(b.Outcomes)
	got := a.Margin(b, metrics.Named(metrics.Loss))
	want := metrics.Margin(differences)
	if math.Abs(got-want) > 1e-9 {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestLikelyWrongLabels(t *testing.T) {
	r := &Result{Task: tasks.SeqCls, Labels: []string{"a", "b"}}
	for i, x := range [][2]float64{{0, 0.1}, {0, 0.2}, {0, 0.55}, {0, 0.9}, {1, 0.9}, {1, 0.95}, {1, 0.8}, {1, 0.01}} {
		r.Outcomes = append(r.Outcomes, predicted(i, x[0], x[1]))
	}

	var got []string
	for _, o := range r.LikelyWrong().Outcomes {
		got = append(got, o.Example.From)
	}

	// The model is also wrong about record 2, but not confident.
	if want := []string{"7", "3"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestGroupsHaveOneRowForAllSpellings(t *testing.T) {
	r := &Result{}
	for _, value := range []string{"f", "F ", "f ", "20", "20.0", "007", "7", "", "NA"} {
		r.Outcomes = append(r.Outcomes, Outcome{Example: schema.Example{Record: records.Record{Fields: map[string]any{"g": value}}}})
	}

	groups, err := r.By("g")
	got := ""
	for _, g := range groups {
		got += fmt.Sprint(g.Value, ":", len(g.Outcomes), " ")
	}

	if want := "(none):1 007:1 20/20.0:2 7:1 F/f:3 NA:1 "; got != want || err != nil {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
}
