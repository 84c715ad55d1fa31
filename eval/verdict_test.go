package eval

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/data"
	"carillon/data/records"
	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/predict"
)

// forecasts returns a result with the classes d and u. Each word of rows is a record: its class, the model's
// answer, and the answer in the column "rule", or "-" for none. Every perGroup consecutive records share a split
// key.
func forecasts(rows string, perGroup int) *Result {
	r := &Result{Task: tasks.SeqCls, Labels: []string{"d", "u"}, Baseline: "rule"}
	for i, row := range strings.Fields(rows) {
		x := schema.Example{
			Type:     schema.TypeClassification,
			Label:    row[:1],
			SplitKey: fmt.Sprint(i / perGroup),
			Record:   records.Record{Fields: map[string]any{}},
		}
		if row[2] != '-' {
			x.Record.Fields["rule"] = row[2:]
		}
		p := predict.Prediction{Class: row[1:2], Outputs: []float64{0.5, float64(predict.ClassOf(row[1:2], r.Labels))}}
		r.Outcomes = append(r.Outcomes, Outcome{Example: x, Prediction: p, Tokens: 1, target: float64(predict.ClassOf(x.Label, r.Labels))})
	}
	return r
}

func TestVerdictOnAColumn(t *testing.T) {
	n := strings.Repeat
	for _, tt := range []struct {
		name, rows, metric string
		perGroup           int
		want               string
	}{
		{"better", n("uud ", 10) + n("ddd ", 30), "", 1, "accuracy 1.00 0.75 better"},
		{"worse", n("udu ", 10) + n("ddd ", 30), "", 1, "accuracy 0.75 1.00 worse"},
		{"ahead by chance", n("uud ", 10) + n("udu ", 7) + n("ddd ", 23), "", 1, "accuracy 0.82 0.75 unclear"},
		{"equal", n("uuu ddd ", 20), "", 1, "accuracy 1.00 1.00 unclear"},
		{"four of four differences (sign test: p = 0.125)", n("uud ", 4) + n("ddd ", 6), "", 1, "accuracy 1.00 0.60 unclear"},
		{"seven of eight differences (p = 0.07)", n("uud ", 7) + "udu " + n("ddd ", 52), "", 1, "accuracy 0.98 0.88 unclear"},
		{"eight of nine differences (p = 0.04)", n("uud ", 8) + "udu " + n("ddd ", 51), "", 1, "accuracy 0.98 0.87 better"},
		{"a column in upper case", n("uuD ", 8) + "udU " + n("ddD ", 51), "", 1, "accuracy 0.98 0.87 better"},
		{"too few", n("uud ", 5), "", 1, "accuracy 1.00 0.00 unclear"},
		{"ahead in two groups of eight", n("uud ", 10) + n("ddd ", 30), "", 5, "accuracy 1.00 0.75 unclear"},
		{"only where both predict", n("uud ", 10) + n("ud- ", 30), "", 1, "accuracy 1.00 0.00 better"},
		{"by the plan's metric", n("uud ", 10) + n("ddd ", 30), metrics.MacroF1, 1, "macro_f1 1.00 0.43 better"},
		{"a column has no loss", n("uud ", 10) + n("ddd ", 30), metrics.Loss, 1, "accuracy 1.00 0.75 better"},
	} {
		r := forecasts(tt.rows, tt.perGroup)
		r.Metric = tt.metric

		m := withColumn(r)
		if got := fmt.Sprintf("%s %.2f %.2f %s", m.Metric, m.Model, m.Baseline, m.Standing); got != tt.want {
			t.Errorf("%s: %s (%+v), want %s", tt.name, got, m, tt.want)
		}
	}
}

// The accuracy on independent records gets McNemar's exact test. Of 17 differences, scipy.stats.binomtest needs 13 wins,
// which is a lead of 9 examples.
func TestMarginOfAMatchIsPaired(t *testing.T) {
	n := strings.Repeat
	if m := withColumn(forecasts(n("uud ", 10)+n("udu ", 7)+n("ddd ", 23), 1)); math.Abs(m.Margin-8.0/40) > 1e-9 {
		t.Errorf("%+v", m)
	}
}

// Studies compare two runs by Margin, and must agree with the verdict.
func TestMarginBetweenTwoClassifiersIsExact(t *testing.T) {
	both := strings.Repeat("dd- ", 52)
	a := forecasts(strings.Repeat("uu- ", 7)+"ud- "+both, 1)
	b := forecasts(strings.Repeat("ud- ", 7)+"uu- "+both, 1)

	if got := a.Margin(b, metrics.Named(metrics.Accuracy)); math.Abs(got-7.0/60) > 1e-9 {
		t.Errorf("margin %v; want 7 of 60, because 7 wins and a loss have p = 0.07", got)
	}
}

func TestALeadNeedsSixWinsWhateverTheRounding(t *testing.T) {
	withCorrect := func(n int) *Result { return forecasts(strings.Repeat("uu- ", n)+strings.Repeat("ud- ", 60-n), 1) }

	for right := 30; right < 54; right++ {
		for wins := 1; wins <= 6; wins++ {
			a := withCorrect(right + wins)
			b := withCorrect(right)

			gain := a.Scores().Values[metrics.Accuracy] - b.Scores().Values[metrics.Accuracy]
			isSignificant := gain > a.Margin(b, metrics.Named(metrics.Accuracy))
			if isSignificant != (wins == 6) {
				t.Errorf("%d against %d of 60 is significant: %v", right+wins, right, isSignificant)
			}
		}
	}
}

func TestAnExampleThatBothGetWrongIsNoEvidence(t *testing.T) {
	r := forecasts(strings.Repeat("uuu ", 4)+strings.Repeat("udd ", 2)+strings.Repeat("ddd ", 54), 1)
	r.Labels = append(r.Labels, "other")

	// The baseline is wrong on the first six examples, and the model on two of them.
	for i, o := range r.measured() {
		class := o.Example.Label
		if i < 6 {
			class = "other"
		}
		o.Prediction.Outputs = append(o.Prediction.Outputs, 0)
		o.setBaseline(metrics.Frozen, baselineOutput{prediction: predict.Prediction{Class: class}})
	}

	all := r.Judged().Comparisons
	c := all[slices.IndexFunc(all, func(c metrics.Comparison) bool { return c.Kind == metrics.Frozen })]
	if c.Groups != 4 || c.Standing != metrics.Unclear {
		t.Errorf("%+v; want 4 differences, and an unclear standing", c)
	}
}

func TestVerdictOnAnswers(t *testing.T) {
	r := &Result{Task: tasks.Seq2SeqLM}
	for i := range 12 {
		x := schema.Example{
			Type:       schema.TypeSeq2Seq,
			Prompt:     fmt.Sprintf("4.1. The rent is %d. It is due on the first day of each month", i),
			Completion: "4.1. The rent is due",
		}
		p := predict.Prediction{Answer: "the rent is"}
		r.Outcomes = append(r.Outcomes, Outcome{Example: x, Tokens: 1, Answered: i < 8, Prediction: p})
	}

	var got []string
	for _, m := range r.Judged().Comparisons {
		got = append(got, fmt.Sprintf("%s %s %.2f %.2f %d %s", m.Kind, m.Metric, m.Model, m.Baseline, m.Groups, m.Standing))
	}

	if want := "first_sentence rougeL 0.67 0.83 8 worse, copy_input rougeL 0.67 0.55 8 better"; strings.Join(got, ", ") != want {
		t.Errorf("%q, want %s", got, want)
	}
}

// withColumn returns a result's comparison with its baseline column.
func withColumn(r *Result) metrics.Comparison {
	all := r.Judged().Comparisons
	return all[slices.IndexFunc(all, func(c metrics.Comparison) bool { return c.Kind == metrics.Column })]
}

func TestTheVerdictIsAgainstTheStrongestAlternative(t *testing.T) {
	r := forecasts(strings.Repeat("uud ddu ", 15)+strings.Repeat("udd ", 10), 1)
	if got := r.Judged().Strongest().Kind; got != metrics.Trivial {
		t.Errorf("the strongest alternative is %s; expected the constant, because the column is always wrong", got)
	}

	for _, o := range r.measured() {
		o.setBaseline(metrics.Frozen, baselineOutput{prediction: predict.Prediction{Class: o.Example.Label}})
	}

	const want = "the model is worse than a linear model on the frozen embeddings " +
		"(accuracy 0.7500 against 1.0000; a difference above 0.1750 is significant)"
	if got := r.Judged().Verdict(); got != want {
		t.Errorf("%s\nwant %s", got, want)
	}
}

func TestALargeFrozenModelEmbedsFewerTexts(t *testing.T) {
	for parameters, want := range map[int]int{0: 2000, 22e6: 2000, 1e9: 1000, 70e9: 200} {
		if got := frozenTexts(parameters); got != want {
			t.Errorf("%d parameters: %d texts, want %d", parameters, got, want)
		}
	}
}

func TestOnlyTheAnswerOfAReferenceIsCompared(t *testing.T) {
	r := &Result{Task: tasks.CausalLM, Outcomes: []Outcome{{
		Example:    schema.Example{Prompt: "2+2", Completion: "<think>so</think>4<|im_end|>\n"},
		Prediction: predict.Prediction{Answer: "4"},
		Answered:   true,
		Tokens:     1,
		ending:     "<|im_end|>",
	}}}

	if got := r.Scores().Values[metrics.ExactMatch]; got != 1 {
		t.Errorf("exact match %v", got)
	}
}

func TestPairsAreScoredInTheGroupsOfTheSplit(t *testing.T) {
	for questions, want := range map[int]int{100: 20, 20: 4, 2: 20} { // Two questions are generic.
		table := "sentence1,sentence2,label\n"
		for i := range 100 {
			table += fmt.Sprintf("why does bell %d ring,because of reason %d,%d\n", i%questions, i, i/50)
		}

		file := job.Dataset{Path: filepath.Join(t.TempDir(), "pairs.csv"), Type: schema.TypeClassification}
		if err := os.WriteFile(file.Path, []byte(table), 0o644); err != nil {
			t.Fatal(err)
		}

		spec := job.Spec{Datasets: []job.Dataset{file}, ValSetSize: 20}
		c, err := data.Load(t.Context(), spec, nil)
		if err != nil {
			t.Fatal(err)
		}
		d, err := Validation(t.Context(), c, spec)
		if err != nil {
			t.Fatal(err)
		}

		if got := len(blocksOf((&Result{Outcomes: newOutcomes(d)}).measured())); got != want {
			t.Errorf("%d questions: %d groups, want %d", questions, got, want)
		}
	}
}
