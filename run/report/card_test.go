package report

import (
	"strings"
	"testing"

	"carillon/export/inspect"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
)

func TestACardNamesNoLocalFiles(t *testing.T) {
	recipe, err := recipe.New("/home/ann/base", job.Dataset{Path: "/home/ann/train.jsonl"}).
		With("watch=/home/ann/old.jsonl", "probes=/home/ann/probes.jsonl", "output_dir=/home/ann/out")
	if err != nil {
		t.Fatal(err)
	}

	settings, err := settingsOf(recipe)
	if err != nil || strings.Contains(settings, "/home/ann") {
		t.Errorf("error %v; the card has these settings:\n%s", err, settings)
	}
}

func TestACardAppliesTheThreshold(t *testing.T) {
	r := inspect.Report{Kind: inspect.Adapter, Labels: []string{"ham", "spam"}, Threshold: 0.21}
	for task, want := range map[tasks.Task]string{tasks.SeqCls: "softmax(-1)[1] > 0.21", tasks.MultiLabel: "sigmoid()) if p > 0.21"} {
		r.Task = task
		got := thresholdUsage(r, "ann/tuned", "ann/base")
		if !strings.Contains(got, want) || !strings.Contains(got, `("ann/base")`) || !strings.Contains(got, `["ham", "spam"]`) {
			t.Errorf("%s: the card has\n%s", task, got)
		}
	}
}
