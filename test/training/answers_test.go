package training

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon"
	"carillon/eval"
	"carillon/internal/testtool"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/objectives/grader"
	"carillon/predict"
	"carillon/run/report"
)

var (
	preferences = task{name: tasks.DPO, config: gpt2, record: func(i int, text string) map[string]any {
		return map[string]any{"prompt": text, "chosen": fmt.Sprint(" yes ", i%3), "rejected": strings.Repeat(" no", 1+i%4)}
	}}
	graded = task{
		name:   tasks.GRPO,
		config: gpt2,
		record: func(i int, text string) map[string]any { return map[string]any{"prompt": text, "answer": i % 3} },
		set: []string{
			`graders=[{type: regex, pattern: "[a-z]"}, {type: contains, weight: 2}]`, "max_completion_length=5", "num_generations=4",
		},
	}
)

// as returns the task with another task_type for the same records.
func (k task) as(name tasks.Task) task {
	k.name = name
	k.set = []string{"task_type=" + string(name)}
	return k
}

func evaluated(t *testing.T, e carillon.Env, model, file string) (*carillon.Result, error) {
	m := must(predict.Open(t.Context(), e, model))
	defer m.Close()
	return eval.Evaluate(t.Context(), m, file)
}

// checkAnswersAgree trains a recipe, and checks that the nodes, the run and an evaluation of its validation file agree.
func checkAnswersAgree(t *testing.T, recipe carillon.Recipe) *carillon.Run {
	r := trained(t, recipe)
	if r.Scores == nil || r.Scores.Main().Baseline == "" {
		t.Fatalf("the run has no scores with a baseline: %+v", r)
	}

	checkNodesAgree(t, r)
	if got := must(evaluated(t, env, r.Dir, recipe.Spec().TestDatasets[0].Path)).Scores().Values; !maps.Equal(got, r.Scores.Values) {
		t.Errorf("the file has the scores %v, and the run %v", got, r.Scores.Values)
	}
	return r
}

func TestTrainAndEvalCompareAnswersAlike(t *testing.T) {
	testtool.Long(t)
	for _, tt := range []struct {
		task
		set string
	}{
		{preferences, "method=full beta=0.3 rpo_alpha=1"}, {preferences, "method=prompt"}, {preferences, "method=prefix"},
		{preferences, "method=adapter seed=5"}, {preferences, "method=feature"}, {preferences.on(llama), "load_in_4bit=true"},
		{preferences.as(tasks.SimPO), "simpo_gamma=0"}, {preferences.as(tasks.ORPO), "method=ia3"},
		{preferences.as(tasks.Reward), ""}, {preferences.as(tasks.Reward).on(bert), "method=full"},
		{graded, "temperature=0.7"}, {graded, "method=prefix"},
	} {
		t.Run(string(tt.name)+" "+tt.set, func(t *testing.T) {
			t.Parallel()
			checkAnswersAgree(t, tt.recipe(t, tt.file(t, 100, 6, ""), strings.Fields(tt.set)...))
		})
	}
}

func TestTheReferenceIsTheAdapterOfInitFrom(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	recipe := preferences.recipe(t, preferences.file(t, 100, 4, ""), "max_steps=2")
	first := trained(t, must(recipe.With("output_dir="+filepath.Join(t.TempDir(), "first"))))
	r := checkAnswersAgree(t, must(recipe.With("init_from="+first.Export)))

	if loss := must(r.Curve())[0].Loss; math.Abs(loss-math.Ln2) > 1e-6 {
		t.Errorf("the first loss is %v, want ln 2", loss)
	}
	if got, want := r.BaseScores.Values[metrics.ChosenLogP], first.Scores.Values[metrics.ChosenLogP]; got != want {
		t.Errorf("the baseline has %s %v, and init_from %v", metrics.ChosenLogP, got, want)
	}
	if task := must(evaluated(t, env, r.Dir, answers.file(t, 0, 2, ""))).Task; task != tasks.CausalLM {
		t.Errorf("prompts with one answer are evaluated as %s", task)
	}
}

func TestTheGraderProgramOfARunNeedsConsent(t *testing.T) {
	t.Parallel()
	script := filepath.Join(t.TempDir(), "grader")
	trace := filepath.Join(t.TempDir(), "ran")
	test := graded.file(t, 100, 2, "")
	must(0, os.WriteFile(script, []byte("#!/bin/sh\ntouch "+trace+"\nsed 's/.*/-3/'\n"), 0o644))

	r := trained(t, must(graded.recipe(t, test, "max_steps=1").With("graders=[{type: program, program: "+script+"}]")))
	text := strings.Join(append(report.Summary(r, true), r.Warnings...), "\n")
	if !strings.Contains(text, "validation reward -3.0000") || !strings.Contains(text, "no signal") || strings.Contains(text, "loss") {
		t.Errorf("want the reward, a warning, and no loss:\n%s", text)
	}

	must(0, errors.Join(os.Remove(trace), os.Remove(script)))
	m := must(predict.Open(t.Context(), env, r.Export))
	defer m.Close()

	_, ofFile := eval.Evaluate(t.Context(), m, test)
	_, ofRun := eval.EvaluateData(t.Context(), m, must(eval.ReadValidation(t.Context(), m, must(r.Settings()), "")), eval.Options{})
	_, again := carillon.NewPlan(t.Context(), env, must(r.Settings()))
	_, resumed := carillon.Resume(t.Context(), env, must(r.Settings()), nil)
	for i, err := range []error{ofFile, ofRun, again, resumed} {
		if _, notRun := os.Stat(trace); !errors.Is(err, grader.ErrNotAllowed) || notRun == nil {
			t.Errorf("use %d: %v; want a refusal before the program runs", i, err)
		}
	}

	allowed := env
	allowed.AllowPrograms = true
	if got := must(evaluated(t, allowed, r.Dir, test)).Scores().Values[metrics.MeanReward]; got != -3 {
		t.Errorf("with consent the reward is %v, want -3", got)
	}
}

func TestAPreviewWarnsWithoutASignal(t *testing.T) {
	t.Parallel()
	for pattern, warns := range map[string]bool{"[a-z]": false, "never": true} {
		recipe := must(graded.recipe(t, graded.file(t, 100, 2, "")).With(fmt.Sprintf("graders=[{type: regex, pattern: %q}]", pattern)))
		p := must(carillon.NewPlan(t.Context(), env, recipe))

		var text strings.Builder
		preview := report.Preview{Report: p.Report(), Sampled: must(carillon.SampleAnswers(t.Context(), env, p, 3))}
		must(0, preview.WriteText(&text, false))
		if strings.Contains(text.String(), "no signal") != warns || strings.Count(text.String(), "rewards of") != 3 {
			t.Errorf("%s: want three prompts, and a warning: %v\n%s", pattern, warns, &text)
		}
	}
}

func TestLongAndEqualPairsAreDroppedAndCounted(t *testing.T) {
	k := preferences
	k.record = func(i int, text string) map[string]any {
		return map[string]any{"prompt": text, "chosen": " a", "rejected": []string{" a", strings.Repeat(" b", 30), " c", " d"}[i%4]}
	}

	recipe := k.recipe(t, k.file(t, 102, 3, ""), "sequence_len=32")
	r := must(carillon.NewPlan(t.Context(), env, recipe)).Report()
	if r.Examples != 20 || r.Dropped != 10 || r.Unusable != 11 || r.GroupRows != 2 {
		t.Errorf("want 20 pairs, 10 long and 11 equal ones:\n%s", r)
	}
}

func TestWhatGRPOCannotTrainIsRefused(t *testing.T) {
	recipe := graded.recipe(t, graded.file(t, 100, 2, ""), "task_type=grpo")
	for change, want := range map[string]string{
		"sequence_len=60":                       "at most 64 tokens for both",
		"max_completion_length=63":              "leaves no room for a prompt",
		"graders=[]":                            "graders: missing",
		"graders=[{type: exact, field: other}]": `data.jsonl:1: no field "other"`,
		"baseline=id":                           "no output to compare",
	} {
		if _, err := carillon.NewPlan(t.Context(), env, must(recipe.With(change))); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %q", change, err, want)
		}
	}
}
