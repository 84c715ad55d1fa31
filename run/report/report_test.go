package report

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/run"
	"carillon/train"
)

func steps() []train.Metrics {
	return []train.Metrics{
		{Step: 1, LearningRate: 0.001, Seconds: 0.5, Loss: 2.5, GradNorm: 3, TokensPerSecond: 100},
		{
			StepInfo: train.StepInfo{Step: 2, LearningRate: 0.0005, Seconds: 0.5}, Loss: 1.25, GradNorm: 1.5, TokensPerSecond: 200,
			Evaluation: train.Evaluation{EvalLoss: new(1.75)},
		},
	}
}

func TestWrite(t *testing.T) {
	scores := answered([2][2]int{{1, 0}, {1, 1}})
	scores.Labels[1] = "<script>"
	scores.Records = 4
	scores.LeftOut = map[string]int{"no <class>": 1}

	r := &run.Run{Dir: t.TempDir(), Export: "out/adapter", Record: run.Record{
		Recipe:          []byte(`{"method": "lora <&>"}`),
		Sources:         []recipe.Setting{{Key: "num_epochs", Value: []byte("3"), Reason: "as usual", Chosen: true}},
		CrossValidation: &metrics.Headline{Metric: metrics.Accuracy, Estimate: metrics.Estimate{Value: 0.757}, Examples: 700},
		Job:             "train",
		Task:            tasks.SeqCls,
		ValidationLoss:  new(1.75),
		Scores:          scores,
		Ended:           time.Now(),
		Files:           run.Files{Recipe: "mails.yaml"},
		NotReproducible: true,
		Samples:         []run.Sample{{Input: "What is <b>?", Expected: "bold", Base: "no idea", Output: "a tag"}},
		Mistakes:        []run.Sample{{From: "mails.csv:7", Input: "Pay <now>", Expected: "good", Output: "bad (0.93)"}},
		Warnings:        []string{"few <examples>"},
		Examples:        &run.Examples{Train: 9, Validation: 3, Dropped: 2},
	}}

	const recipe = "base_model: b\nmethod: lora\ndatasets: [{path: /data/mails/train.csv}]"
	if err := errors.Join(os.WriteFile(r.Path("mails.yaml"), []byte(recipe), 0o644), Write(r, steps())); err != nil {
		t.Fatal(err)
	}

	page, err := os.ReadFile(r.Path(PageFile))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"<svg", "<dd>1.7500</dd>", `"headline">accuracy 0.6667 (3 examples)`,
		"&lt;script&gt;", "rgb(var(--good) / 1.00)", "macro F1 0.6667",
		"<h1>mails/train</h1>", "text classification with", "accuracy 0.7570 (700 examples)", "lora &lt;&amp;&gt;", "as usual",
		"What is &lt;b&gt;?", "<dd>no idea</dd>", "Pay &lt;now&gt;", "mails.csv:7", "few &lt;examples&gt;",
		"9 for training, 3 for validation, 2 dropped",
		"1 of 4 records left out: no &lt;class&gt;", "NOT REPRODUCIBLE",
	} {
		if !strings.Contains(string(page), want) {
			t.Errorf("the page has no %q", want)
		}
	}

	if _, err := os.Stat(r.Path(curveFile)); err != nil {
		t.Error(err)
	}
	if err := Write(r, nil); err != nil {
		t.Errorf("a run without steps: %v", err)
	}
}

func TestUndefinedScoresAreNoNumbers(t *testing.T) {
	text := strings.Join(Evaluation(*answered([2][2]int{{5, 0}, {0, 0}}), true), "\n")
	if strings.Contains(text, "NaN") || strings.Contains(text, "Matthews") || !strings.Contains(text, "│ bad   │        0 │ -") {
		t.Error(text)
	}
}

func TestUnknownClassesTakeOneLine(t *testing.T) {
	s := answered([2][2]int{{5, 0}, {0, 5}})
	s.Records = 13
	s.Unknown = metrics.Unknown{Records: 3, Labels: []string{"odd"}}
	s.Confusion = metrics.Confusion{{5, 0, 0}, {0, 5, 0}, {3, 0, 0}}

	text := strings.Join(Evaluation(*s, true), "\n")
	if strings.Count(text, "odd") != 1 || !strings.Contains(text, "3 of 13 records have a class that the model lacks") ||
		!strings.Contains(text, "│ good  │        5 │ 0.625") {
		t.Error(text)
	}
}

func TestTicksThatAreCloseHaveDifferentLabels(t *testing.T) {
	seen := map[string]bool{}
	for _, tick := range (plainTicks{}).Ticks(5.627, 5.6408) {
		if seen[tick.Label] && !tick.IsMinor() {
			t.Errorf("two ticks have the label %s", tick.Label)
		}
		seen[tick.Label] = true
	}
}

func TestTheTopNamesTheModelAndTheData(t *testing.T) {
	r := run.Record{Sources: []recipe.Setting{
		{Key: "base_model", Value: []byte(`"gpt2"`)},
		{Key: "datasets", Value: []byte(`[{"path": "a.csv"}, {"path": "s3://bucket/b.csv?endpoint=https://minio.example.com"}]`)},
	}}
	if got, want := inputs(r), "gpt2 on a.csv, s3://bucket/b.csv"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
