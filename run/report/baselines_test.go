package report

import (
	"strings"
	"testing"

	"carillon/job/tasks"
	"carillon/metrics"
)

func TestAdviceLeadsToABaselineThatIsAhead(t *testing.T) {
	for _, tt := range []struct {
		kind  metrics.BaselineKind
		score float64
		want  string
	}{
		{metrics.Frozen, 0.9, "method=feature"},
		{metrics.Frozen, 0.7, ""},
		{metrics.TFIDF, 0.9, "compare run/recipe.yaml --method feature"},
		{metrics.Untuned, 0.9, "serve some/model"},
		{metrics.Column, 0.9, ""},
	} {
		training := Training{RecipePath: "run/recipe.yaml"}
		training.Task = tasks.SeqCls
		training.Spec.BaseModel = "some/model"
		training.Scores = &metrics.Scores{Comparisons: []metrics.Comparison{
			{Kind: tt.kind, Metric: metrics.Accuracy, Model: 0.8, Baseline: tt.score},
		}}

		got := ""
		if advice := training.AdviseBaseline(); advice != nil {
			got = strings.Join(append(advice.Set, advice.Command...), " ")
		}
		if got != tt.want {
			t.Errorf("%s with %v: %q, want %q", tt.kind, tt.score, got, tt.want)
		}
	}
}

func TestOnlyALanguageModelCanLackAnswers(t *testing.T) {
	for task, want := range map[tasks.Task]bool{tasks.CausalLM: true, tasks.SeqCls: false} {
		got := strings.Join(Remarks(metrics.Scores{Task: task, Baseline: &metrics.Baseline{Column: "rule", Examples: 3}}), "\n")
		if strings.Contains(got, "is not compared") != want {
			t.Errorf("%s: %q", task, got)
		}
	}
}

func TestRemarksSayWhatTheBaselinesLack(t *testing.T) {
	constant := metrics.Comparison{Kind: metrics.Trivial, Metric: metrics.MicroF1, Standing: metrics.Better}
	words := metrics.Comparison{Kind: metrics.TFIDF, Metric: metrics.MicroF1, Baseline: 0.9, FittedTo: 2000}
	frozen := metrics.Comparison{Kind: metrics.Frozen, Metric: metrics.MicroF1, FittedTo: 200}

	for want, comparisons := range map[string][]metrics.Comparison{
		"embeddings were not compared":        {constant},
		"TF-IDF cannot be saved":              {words, constant},
		"and fitted to 200 training examples": {words, frozen},
	} {
		got := strings.Join(Remarks(metrics.Scores{Task: tasks.MultiLabel, Comparisons: comparisons}), "\n")
		if !strings.Contains(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestAdviceSaysHowTheBaseModelScoresPairs(t *testing.T) {
	var training Training
	training.Task = tasks.Similarity
	training.Scores = &metrics.Scores{Comparisons: []metrics.Comparison{
		{Kind: metrics.Untuned, Metric: metrics.Spearman, Baseline: 1},
	}}

	if advice := training.AdviseBaseline(); !strings.Contains(advice.Text, "cosine") {
		t.Errorf("advice %+v", advice)
	}
}
