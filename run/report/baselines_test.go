package report

import (
	"strings"
	"testing"

	"carillon/job/tasks"
	"carillon/metrics"
)

func TestVerdictNamesTheWorstFirst(t *testing.T) {
	s := metrics.Scores{Verdict: []metrics.Match{
		{Simple: metrics.CopyInput, Metric: metrics.RougeL, Model: 0.5, Baseline: 0.1, Margin: 0.2, Groups: 9, Standing: metrics.Better},
		{Column: "rule", Metric: metrics.RougeL, Model: 0.5, Baseline: 0.9, Margin: 0.1, Groups: 9, Standing: metrics.Worse},
	}}
	want := `the model is worse than the column "rule" (ROUGE-L 0.5000 against 0.9000; chance explains up to 0.1000); ` +
		`it beats copying the input (ROUGE-L 0.5000 against 0.1000; chance explains up to 0.2000)`
	if got := Verdict(s); got != want || beatsAll(s) {
		t.Errorf("%s\nwant %s", got, want)
	}
}

func TestOnlyALanguageModelCanLackAnswers(t *testing.T) {
	for task, want := range map[tasks.Task]bool{tasks.CausalLM: true, tasks.SeqCls: false} {
		got := Verdict(metrics.Scores{Task: task, Baseline: &metrics.Baseline{Column: "rule", Examples: 3}})
		if strings.Contains(got, "is not compared") != want {
			t.Errorf("%s: %q", task, got)
		}
	}
}
