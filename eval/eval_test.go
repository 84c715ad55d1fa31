package eval_test

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/eval"
	"carillon/export/infertest"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/metrics"
	"carillon/predict"
	"carillon/run"
)

// The tests in test/training check that training, evaluating and predicting agree.

var env = run.Env{Backend: backend.Go, Offline: true}

func must[T any](x T, err error) T {
	if err != nil {
		panic(err)
	}
	return x
}

// open opens a random language model, or with labels a classifier on it that always answers the first.
func open(t *testing.T, labels ...string) *predict.Model {
	dir := t.TempDir()
	be := backendtest.Go(t)
	must(0, infertest.Base(be, dir))
	if labels != nil {
		base := dir
		spec := must(recipe.New(base, job.Dataset{}).With("task_type=seq_cls", "labels="+strings.Join(labels, ","))).Spec()
		dir = filepath.Join(t.TempDir(), "adapter")
		must(0, infertest.Classifier(be, base, dir, spec))
	}

	m := must(predict.Open(t.Context(), env, dir))
	t.Cleanup(func() { m.Close() })
	return m
}

func file(t *testing.T, name, text string) string {
	path := filepath.Join(t.TempDir(), name)
	must(0, os.WriteFile(path, []byte(text), 0o644))
	return path
}

func TestLossOfARandomModelIsGuessing(t *testing.T) {
	s := must(eval.Evaluate(t.Context(), open(t), file(t, "long.txt", strings.Repeat("zq xj ", 50)))).Scores()
	if want := math.Log(infertest.Vocab); math.Abs(s.Values[metrics.Loss]-want) > 0.1 || s.Tokens < 280 || s.Cut > 0 {
		t.Errorf("%+v; want a loss of %.2f on the whole text, which is several times the context", s, want)
	}
}

func TestRightAnswersAreCountedByGroup(t *testing.T) {
	r := must(eval.Evaluate(t.Context(), open(t, "LABEL_0", "LABEL_1"),
		file(t, "x.csv", "text,label,land\nx,LABEL_0,de\ny,LABEL_1,de\nz,label_0,fr\nw,c,fr\n")))
	if s := r.Scores(); s.Records != 4 || s.ByLabel().Sum().Right != 2 || s.Values[metrics.Accuracy] != 0.5 || s.Unknown.Records != 1 {
		t.Errorf("%+v", s)
	}

	groups := must(r.By("land"))
	if len(groups) != 2 || groups[0].Scores().Values[metrics.Accuracy] != 0.5 || groups[1].Scores().Values[metrics.Accuracy] != 0.5 {
		t.Errorf("%+v", groups)
	}

	if wrong := r.Mistakes(5); len(wrong) != 2 || wrong[0].Input != "y" || wrong[1].Expected != "c" {
		t.Errorf("the mistakes are %+v", wrong)
	}
}

func TestRecordsWithOnePromptShareAnAnswer(t *testing.T) {
	m := open(t)
	d := must(eval.ReadFile(t.Context(), m, job.Dataset{Path: file(t, "x.csv", "prompt,completion\nbell,rings\ndog,barks\nbell,tolls\n")}))
	r := must(eval.EvaluateData(t.Context(), m, d, eval.Options{Answers: eval.AllAnswers, MaxNewTokens: 2}))
	if s := r.Scores(); s.Examples != 3 || s.Answers != 2 || s.CutAnswers != 2 || len(r.Answered()[0]) != 2 || s.CopyInput == nil {
		t.Errorf("%+v", s)
	}
}

func TestAnsweringReportsItsProgress(t *testing.T) {
	var done []int
	reporting := env
	reporting.OnEvent = func(event run.Event) {
		if p, ok := event.(run.Progress); ok && p.What == "answering" {
			done = append(done, p.Done)
		}
	}

	m := must(predict.Open(t.Context(), reporting, open(t).Dir))
	defer m.Close()

	d := must(eval.ReadFile(t.Context(), m, job.Dataset{Path: file(t, "x.csv", "prompt,completion\nbell,rings\ndog,barks\n")}))
	must(eval.EvaluateData(t.Context(), m, d, eval.Options{Answers: eval.AllAnswers, MaxNewTokens: 2}))
	if !slices.Equal(done, []int{0, 1, 2}) {
		t.Errorf("the progress is %v, want 0, 1 and 2 answers", done)
	}
}

func TestWhatCannotBeEvaluatedIsBadInput(t *testing.T) {
	m := open(t)
	recipe := must(recipe.New(m.Dir, job.Dataset{Path: file(t, "x.csv", "prompt,completion\nbell,rings\n")}).With("val_set_size=0"))

	_, nothing := eval.ReadValidation(t.Context(), m, recipe, "")
	_, changed := eval.ReadValidation(t.Context(), m, recipe, "0123")
	_, otherTask := eval.EvaluateData(t.Context(), m,
		must(eval.ReadFile(t.Context(), m, job.Dataset{Path: file(t, "x.csv", "text,label\nx,a\ny,b\n"), Type: "classification"})),
		eval.Options{})
	_, noBase := m.Base(t.Context())

	for want, err := range map[string]error{
		"there is no validation set": nothing, "has changed": changed, "is for task_type causal_lm": otherTask,
		"which model it was trained from": noBase,
	} {
		if _, ok := errors.AsType[*job.InputError](err); !ok || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want an InputError with %q", err, want)
		}
	}
}

func TestNumbersInAFileAreReadInAKnownOrder(t *testing.T) {
	var warned string
	env.OnEvent = func(e run.Event) {
		if w, ok := e.(run.Warning); ok {
			warned += w.Text
		}
	}
	defer func() { env.OnEvent = nil }()

	m := open(t, "bad", "good")
	d := job.Dataset{Path: file(t, "a.csv", "text,label\nx,0\ny,1\n")}
	m.Labels = []string{"bad", "good"} // the adapter has no names

	if got := must(eval.ReadFile(t.Context(), m, d, "labels=good,bad")).Examples[0].Label; got != "good" || warned != "" {
		t.Errorf("with labels, 0 is %s; warning %q", got, warned)
	}

	if got := must(eval.ReadFile(t.Context(), m, d)).Examples[0].Label; got != "bad" || !strings.Contains(warned, "0 = bad, 1 = good") {
		t.Errorf("without labels, 0 is %s; warning %q", got, warned)
	}
}
