package report

import (
	"os"
	"strings"
	"testing"

	"carillon/export/inspect"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
)

func TestACardNamesNoLocalFiles(t *testing.T) {
	recipe, err := recipe.New("/home/ann/base", job.Dataset{Path: "/home/ann/train.jsonl"}).
		With("watch=/home/ann/old.jsonl", "probes=/home/ann/probes.jsonl", "output_dir=/home/ann/out", "store=/home/ann/store",
			"fork_from=/home/ann/parent@4", "init_from=/home/ann/adapter", "test_datasets=[{path: /home/ann/test.jsonl}]",
			"swap=/home/ann/pairs.txt", "chat_template=/home/ann/chat.jinja",
			`graders=[{type: program, program: /home/ann/grade.py}, {type: program, name: inline, program: "#!/home/ann/python"}]`)
	if err != nil {
		t.Fatal(err)
	}

	settings, err := settingsOf(recipe)
	if err != nil || strings.Contains(settings, "/home/ann") || !strings.Contains(settings, "name: inline") {
		t.Errorf("error %v; the card has these settings:\n%s", err, settings)
	}
}

func TestACardNamesOnlyABaseModelOnTheHub(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.MkdirAll("models/here", 0o755); err != nil {
		t.Fatal(err)
	}

	for _, tt := range []struct{ kind, recorded, hash, inRecipe, want string }{
		{inspect.Adapter, "ann/base@0123", "ff", "", "ann/base"},
		{inspect.Adapter, "/home/ann/base", "ff", "", ""},
		{inspect.Adapter, "models/elsewhere", "ff", "", ""},
		{inspect.Adapter, "ann/base", "", "", "ann/base"}, // PEFT records no revision.
		{inspect.Adapter, "models/here", "", "", ""},
		{inspect.Classifier, "models/elsewhere", "ff", "", ""},
		{inspect.Model, "", "ff", "ann/base@0123", "ann/base"},
		{inspect.Model, "", "ff", "models/elsewhere", ""},
	} {
		model := inspect.Report{Kind: tt.kind, Base: tt.recorded, BaseSHA256: tt.hash}
		if got, _ := publicBase(model, job.Spec{Model: job.Model{BaseModel: tt.inRecipe}}); got != tt.want {
			t.Errorf("%+v: the card names %q", tt, got)
		}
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
