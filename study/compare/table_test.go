package compare

import (
	"fmt"
	"math"
	"regexp"
	"strings"
	"testing"

	"carillon/data/schema"
	"carillon/eval"
	"carillon/job/tasks"
	"carillon/metrics"
)

func TestAdvise(t *testing.T) {
	baseline := Row{Method: "base", Baseline: true, Saved: "base", Quality: 0.55}
	full := Row{Method: "full", Quality: 0.863, Runs: []float64{0.86, 0.866}, Seconds: 240, FileBytes: 9e7}
	lora := Row{Method: "lora", Quality: 0.850, Runs: []float64{0.843, 0.857}, Seconds: 150, FileBytes: 3e5}
	adapter := Row{Method: "adapter", Quality: 0.851, Runs: []float64{0.846, 0.856}, Seconds: 145, FileBytes: 4e5}
	feature := Row{Method: "feature", Quality: 0.824, Runs: []float64{0.824, 0.824}, Seconds: 3, FileBytes: 2e3}
	with := func(r Row, change func(*Row)) Row {
		change(&r)
		return r
	}

	for _, tt := range []struct {
		name string
		rows []Row
		loss bool // lower is better
		want string
		says string
	}{
		{"the best, if it is far ahead", []Row{baseline, full, lora, feature}, false, "full", "is clearly the best"},
		{
			"the fastest of equals",
			[]Row{baseline, with(full, func(r *Row) { r.Quality, r.Runs = 0.853, []float64{0.848, 0.858} }), lora, feature}, false, "lora",
			"about as good as the best (full",
		},
		{"the smaller file of equals in time", []Row{baseline, adapter, lora}, false, "lora", "its result has 300 kB"},
		{
			"the baseline, if nothing beats it", []Row{with(baseline, func(r *Row) { r.Quality = 0.9 }), full, lora}, false, "base",
			"no trained method is significantly better",
		},
		{
			"a baseline that is saved nowhere is no advice", []Row{{Method: "bag of words", Baseline: true, Quality: 0.9}, full}, false,
			"full", "its accuracy is 0.8630. It took 240 s, and its result has 90 MB. " +
				"But no trained method is significantly better than bag of words (0.9000), which needs no fine-tuning.",
		},
		{
			"a saved baseline behind one that is not",
			[]Row{{Method: "base, 4 shots", Baseline: true, Quality: 0.95}, with(baseline, func(r *Row) { r.Quality = 0.9 }), full}, false,
			"base", "no trained method is significantly better",
		},
		{
			"methods that were not finished are named", []Row{baseline, full, with(lora, func(r *Row) { r.Unfinished = true })}, false,
			"full", "because lora had not converged.",
		},
		{
			"the one that forgets less",
			[]Row{
				baseline, with(lora, func(r *Row) { r.Seconds, r.Forgetting = 10, new(0.5) }),
				with(adapter, func(r *Row) { r.Forgetting = new(0.0) }),
			}, false, "adapter", "",
		},
		{
			"the best rate, not the fastest",
			[]Row{
				{Method: "lora learning_rate=1", Quality: 0.9, Loss: 0.5, Seconds: 5},
				{Method: "lora learning_rate=2", Quality: 0.9, Loss: 0.2, Seconds: 9},
			}, false, "lora learning_rate=2", "others are about as good",
		},
		{
			"failed methods are ignored", []Row{baseline, with(full, func(r *Row) { r.Failed = "out of memory" }), feature}, false,
			"feature", "its accuracy is 0.8240.",
		},
		{"nothing ran", []Row{baseline, with(full, func(r *Row) { r.Failed = "x" })}, false, "", "No method"},
		{"NaN is ignored", []Row{baseline, with(full, func(r *Row) { r.Quality = math.NaN() }), feature}, false, "feature", ""},
		{
			"a lower loss is better",
			[]Row{
				{Method: "base", Baseline: true, Quality: 4.5}, {Method: "full", Quality: 3.6, Seconds: 90},
				{Method: "lora", Quality: 3.8, Seconds: 50},
			}, true, "full", "validation loss",
		},
		{
			"losses within half a percent are equal",
			[]Row{{Method: "full", Quality: 3.800, Seconds: 90}, {Method: "lora", Quality: 3.805, Seconds: 50}}, true, "lora", "",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			table := tableOf(metrics.Accuracy, tt.rows...)
			if tt.loss {
				table = tableOf(metrics.Loss, tt.rows...)
			}

			got := table.advise()
			if got.Method != tt.want || !strings.Contains(got.Reason, tt.says) {
				t.Errorf("got %+v, want %s and %q", got, tt.want, tt.says)
			}
		})
	}
}

func tableOf(metric string, rows ...Row) Table {
	t := newTable(tasks.SeqCls, metrics.Named(metric), nil)
	t.Rows = rows
	return t
}

// With few examples, a difference may be chance.
func TestAdviseCountsExamples(t *testing.T) {
	for examples, want := range map[int]string{60: "lora", 6000: "full"} {
		rows := []Row{{Method: "full", Quality: 0.95, Seconds: 90}, {Method: "lora", Quality: 0.92, Seconds: 50}}
		for i := range rows {
			rows[i].Low, rows[i].High = metrics.Interval(rows[i].Quality, examples)
		}
		if got := tableOf(metrics.Accuracy, rows...).advise(); got.Method != want {
			t.Errorf("%d examples: %+v, want %s", examples, got, want)
		}
	}
}

func TestFewExamplesDoNotExcuseALargeDeficit(t *testing.T) {
	table := tableOf(metrics.Accuracy,
		Row{Method: "bag of words", Baseline: true, Saved: "words", Quality: 0.50},
		Row{Method: "lora", Quality: 0.63, Seconds: 24},
		Row{Method: "feature", Quality: 0.50, Seconds: 3})
	table.Examples = 30
	for i, r := range table.Rows {
		table.Rows[i].Low, table.Rows[i].High = metrics.Interval(r.Quality, table.Examples)
	}

	want := `^Take lora: .* is the best\. .* over bag of words and feature is large, but not significant on 30 validation examples`
	if got := table.advise().Reason; !regexp.MustCompile(want).MatchString(got) {
		t.Errorf("%s\nwant %s", got, want)
	}
}

func TestALargeLeadFollowsTheMetricsScale(t *testing.T) {
	for _, c := range []struct {
		metric          string
		best, near, far float64
	}{
		{metrics.Accuracy, 0.80, 0.77, 0.70},
		{metrics.BLEU, 42, 39, 32},
		{metrics.MeanReward, 20, 19, 15},
		{metrics.Loss, 2, 2.1, 2.5},
	} {
		table := tableOf(c.metric)
		best := Row{Quality: c.best}

		if table.farAhead(best, Row{Quality: c.near}) {
			t.Errorf("%s: %v is far ahead of %v", c.metric, c.best, c.near)
		}
		if !table.farAhead(best, Row{Quality: c.far}) {
			t.Errorf("%s: %v is not far ahead of %v", c.metric, c.best, c.far)
		}
	}
}

// withDeviations returns an evaluation whose examples' losses deviate from their mean by these amounts.
func withDeviations(all ...float64) *eval.Result {
	r := &eval.Result{Task: tasks.CausalLM}
	for i, d := range all {
		r.Outcomes = append(r.Outcomes, eval.Outcome{Example: schema.Example{From: fmt.Sprint(i)}, Loss: 2 + d, Tokens: 1})
	}
	return r
}

func TestAdviseLanguageModels(t *testing.T) {
	for _, tt := range []struct {
		name       string
		deviations []float64 // the adapter's deviations from its mean loss
		forgets    float64
		want       string
	}{
		{"better on each example", []float64{-1, 1, -1, 1}, 0.56, "^Take adapter.*grown by 0.56. It cannot be merged.* take lora"},
		{"better by chance", []float64{-1.5, 1.5, -0.5, 0.5}, 0, "^Take lora.*and it can be merged"},
		{"better by chance, and forgets", []float64{-1.5, 1.5, -0.5, 0.5}, 0.56, "^Take lora.*and it forgets less"},
	} {
		table := newTable(tasks.CausalLM, metrics.Named(metrics.Loss), nil)
		table.Rows = []Row{
			{Method: "lora", Quality: 2.6, Seconds: 90, Merges: true, outcomes: withDeviations(-1, 1, -1, 1)},
			{Method: "adapter", Quality: 2.4, Seconds: 60, Forgetting: &tt.forgets, outcomes: withDeviations(tt.deviations...)},
		}
		if got := table.advise().Reason; !regexp.MustCompile(tt.want).MatchString(got) {
			t.Errorf("%s: %s\nwant %s", tt.name, got, tt.want)
		}
	}
}

func TestVariants(t *testing.T) {
	var names []string
	for _, v := range variants("lora", []string{"learning_rate=1e-4,1e-3", "lora.target_modules=a,b", "num_epochs=2,3"}) {
		names = append(names, v.name+": "+strings.Join(v.settings, " "))
	}

	want := `lora learning_rate=1e-4 num_epochs=2: learning_rate=1e-4 lora.target_modules=a,b num_epochs=2
lora learning_rate=1e-4 num_epochs=3: learning_rate=1e-4 lora.target_modules=a,b num_epochs=3
lora learning_rate=1e-3 num_epochs=2: learning_rate=1e-3 lora.target_modules=a,b num_epochs=2
lora learning_rate=1e-3 num_epochs=3: learning_rate=1e-3 lora.target_modules=a,b num_epochs=3`
	if got := strings.Join(names, "\n"); got != want {
		t.Errorf("%s\nwant\n%s", got, want)
	}
}

func TestTableHasEveryColumn(t *testing.T) {
	forgetting := 0.03
	table := Table{
		Metric: "accuracy", HigherIsBetter: true, Warnings: []string{"few examples"},
		Advice: Advice{"lora", "Take lora: because. It is so.", "out/lora"}, Rows: []Row{
			{Method: "base", Baseline: true, Quality: 0.5},
			{
				Method: "lora", Trainable: 1024, Fraction: 0.01, Quality: 0.85, Runs: []float64{0.84, 0.86}, Gap: 0.1, Seconds: 12.34,
				TokensPerSecond: 5000,
				PeakBytes:       3e8, BytesPerStep: 1500, FileBytes: 4096, Forgetting: &forgetting, Use: "multi-task",
			},
			{Method: "full", Failed: "needs 40 GB"},
		},
	}

	b := table.Document()
	if want := "method  trainable  accuracy  time   memory  size\n"; !strings.Contains(b.String(), want) {
		t.Errorf("no %q in\n%s", want, b.String())
	}

	b.Sections[0].Brief = nil // This leaves the report's table.
	for _, want := range []string{
		"1,024", "1.000", "0.8500", "0.0100", "+0.100", "12.3s", "5000", "300 MB", "1.5 kB", "4.1 kB", "+0.030", "multi-task",
		"needs 40 GB", "warning: few examples", "Take lora",
	} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("no %q in\n%s", want, b.String())
		}
	}
}

func TestARowThatHasLearnedNothingIsNotTheCheapChoice(t *testing.T) {
	headline := func(s metrics.Standing) metrics.Headline {
		return metrics.Headline{Metric: metrics.Accuracy, Baseline: `always answering "x"`, Standing: s}
	}
	constant := Row{Method: "prompt", Quality: 0.9, Seconds: 5, Headline: headline(metrics.NoBetter)}
	table := tableOf(metrics.Accuracy, constant, Row{Method: "full", Quality: 0.902, Seconds: 90, Headline: headline(metrics.Better)})
	if got := table.advise(); got.Method != "full" {
		t.Errorf("%+v, want full", got)
	}
	if text := table.Document().String(); !strings.Contains(text, "warning: prompt has learned nothing") {
		t.Errorf("no warning in\n%s", text)
	}

	table = tableOf(metrics.Accuracy, constant)
	table.Advice = table.advise()
	const want = "warning: prompt is recommended, but the model has learned nothing"
	if text := table.Document().String(); !strings.Contains(text, want) {
		t.Errorf("no %q in\n%s", want, text)
	}
}

func TestCheapestDoesNotDependOnTheOrder(t *testing.T) {
	fast := Row{Method: "fast", Seconds: 100, FileBytes: 3}
	middle := Row{Method: "middle", Seconds: 108, FileBytes: 2}
	slow := Row{Method: "slow", Seconds: 116, FileBytes: 1}

	for _, rows := range [][]Row{{fast, middle, slow}, {slow, middle, fast}, {slow, fast, middle}} {
		if got := cheapest(rows).Method; got != "middle" {
			t.Errorf("the cheapest of %v is %s, want middle", rows, got)
		}
	}
}

func TestAMethodThatIsScoredOnOtherRecordsIsNotRanked(t *testing.T) {
	first := Row{Method: "lora", outcomes: &eval.Result{}, fingerprint: eval.Fingerprint{Records: "all"}}
	table := tableOf(metrics.Accuracy, first)

	score := first.score()
	score.Fingerprint.Tokens = "others"
	if err := table.checkComparable(score); err != nil {
		t.Errorf("the accuracy does not depend on the tokens, but: %v", err)
	}

	score.Fingerprint.Records = "the short ones"
	if err := table.checkComparable(score); err == nil || !strings.Contains(err.Error(), "not ranked against lora") {
		t.Errorf("other records: %v", err)
	}
}
