package training

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"carillon"
	"carillon/eval"
	"carillon/internal/testtool"
	"carillon/internal/tokenizer/tokenizertest"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/predict"
	"carillon/run"
	"carillon/study/sweep"
)

// These tests check that a score means what it seems to mean.

func TestAContinuedRunKeepsItsValidationSet(t *testing.T) {
	t.Parallel()
	r := classes.recipe(t, "unused", "max_steps=1").Without("test_datasets")
	first := trained(t, must(r.With("val_set_size=12")))
	second := trained(t, must(r.With("init_from="+first.Dir, "seed=1", "output_dir="+t.TempDir())))
	if second.ExamplesSHA256 != first.ExamplesSHA256 || strings.Contains(strings.Join(second.Warnings, "\n"), "trained on") {
		t.Errorf("the second run has the examples %s, not %s, or warns: %q", second.ExamplesSHA256, first.ExamplesSHA256, second.Warnings)
	}

	copied := filepath.Join(t.TempDir(), "copy")
	must(0, os.CopyFS(copied, os.DirFS(first.Export)))
	merged := must(carillon.Export(t.Context(), env, first.Dir, carillon.ExportOptions{Format: carillon.Merged, NoReference: true}))

	checkWarns := func(set, want string) {
		p, said := planAndNotes(t, must(r.With(strings.Fields(set)...)))
		checkResumesAlike(t, p)
		if !strings.Contains(said, want) {
			t.Errorf("%s: want %q in:\n%s", set, want, said)
		}
	}
	checkWarns("split_seed=7 init_from="+second.Dir, first.Dir+" was trained on")
	checkWarns("split_seed=7 base_model="+merged.Dir, first.Dir+" was trained on")
	checkWarns("datasets[0].template=Mail:{text} split_seed=7 init_from="+first.Dir, first.Dir+" was trained on")
	checkWarns("init_from="+copied, "its data is unknown")

	must(0, os.Rename(classes.file(t, 5, 50, ""), r.Spec().Datasets[0].Path))
	checkWarns("init_from="+first.Dir, "its data has changed")
}

func TestTrialsAreScoredAlikeOrNotRanked(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	r := answers.recipe(t, answers.file(t, 100, 6, strings.Repeat("z", 22)), "max_steps=1", "learning_rate=1e-12")
	p := must(carillon.NewPlan(t.Context(), env, r))

	run := func(key string, values ...string) (*sweep.Table, error) {
		cfg := sweep.Config{Search: sweep.Grid, Space: sweep.Space{{Key: key, Values: values}}}
		cfg.Dir = t.TempDir()
		return sweep.Run(testtool.Context(t), env, p, cfg)
	}

	for key, values := range map[string][]string{"train_on_inputs": {"false", "true"}, "sequence_len": {"32", "64"}} {
		rows := must(run(key, values...)).Rows
		if a, b := rows[0].Rungs[0].Value, rows[1].Rungs[0].Value; math.Abs(a-b) > 1e-5 {
			t.Errorf("%s: equal models score %v and %v", key, a, b)
		}
	}

	other := answers.base(t)
	must(0, tokenizertest.Write(other, "no no yes yes zz zz", 260, "<|endoftext|>"))
	if _, err := run("base_model", p.Spec.BaseModel, other); err == nil || !strings.Contains(err.Error(), "different tokens") {
		t.Errorf("two tokenizers: %v", err)
	}
}

// The trials hardly train, so they are equal models, and must get the same loss.
func TestTrialsAreScoredByTheRecipesLoss(t *testing.T) {
	t.Parallel()

	for _, tt := range []struct {
		task  task
		swept sweep.Dimension
	}{
		{candidates, sweep.Dimension{Key: "loss_type", Values: []string{"logistic", "softmax"}}},
		{preferences.as(tasks.SimPO), sweep.Dimension{Key: "simpo_gamma", Values: []string{"0", "2"}}},
	} {
		r := tt.task.recipe(t, tt.task.file(t, 100, 6, ""), "max_steps=1", "learning_rate=1e-12", "head_learning_rate=0")
		cfg := sweep.Config{Search: sweep.Grid, Space: sweep.Space{tt.swept}}
		cfg.Dir = t.TempDir()

		rows := must(sweep.Run(testtool.Context(t), env, must(carillon.NewPlan(t.Context(), env, r)), cfg)).Rows
		if a, b := rows[0].Rungs[0].Loss, rows[1].Rungs[0].Loss; math.Abs(a-b) > 1e-5 {
			t.Errorf("%s: equal models have the losses %v and %v", tt.swept.Key, a, b)
		}
	}
}

func TestAFileIsScoredByTheLossOfTheModelUnlessAKeyIsSet(t *testing.T) {
	t.Parallel()
	file := job.Dataset{Path: candidates.file(t, 100, 6, "")}
	result := trained(t, candidates.recipe(t, file.Path, "max_steps=1", "loss_type=softmax"))

	// The copy has no run, so only its own files know the loss.
	copied := filepath.Join(t.TempDir(), "copy")
	must(0, os.CopyFS(copied, os.DirFS(result.Export)))
	m := must(predict.OpenAll(t.Context(), env, predict.OpenOptions{}, []predict.NamedModel{{Path: copied}}))[0]
	defer m.Close()

	evaluate := func(changes ...string) *eval.Result {
		return must(eval.EvaluateData(t.Context(), m, must(eval.ReadFile(t.Context(), m, file, changes...)), eval.Options{}))
	}
	loss := func(r *eval.Result) float64 { return r.Scores().Values[metrics.Loss] }

	for _, change := range []string{"loss_type=hinge", "truncation_side=top", "beta=0.5"} {
		key, _, _ := strings.Cut(change, "=")
		if _, err := eval.ReadFile(t.Context(), m, file, change); err == nil || !strings.HasPrefix(err.Error(), key+": ") {
			t.Errorf("%s: got %v; want an error about the key", change, err)
		}
	}

	own := evaluate()
	softmax := evaluate("loss_type=softmax")
	logistic := evaluate("loss_type=logistic")
	if loss(own) != loss(softmax) || loss(own) == loss(logistic) {
		t.Errorf("the loss is %v, with softmax %v, and with logistic %v", loss(own), loss(softmax), loss(logistic))
	}
	if own.Fingerprint() != softmax.Fingerprint() || own.Fingerprint() == logistic.Fingerprint() {
		t.Errorf("the fingerprint is %v, with softmax %v, and with logistic %v",
			own.Fingerprint(), softmax.Fingerprint(), logistic.Fingerprint())
	}
}

func TestAKeyWithoutEffectIsNotIgnoredInSilence(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	file := candidates.file(t, 100, 6, "")
	result := trained(t, candidates.recipe(t, file, "max_steps=1"))

	var unused []string
	listening := env
	listening.OnEvent = func(event run.Event) {
		warning, _ := event.(run.Warning)
		if change, _, ok := strings.Cut(warning.Text, " does not change the evaluation"); ok {
			unused = append(unused, change)
		}
	}

	want := []string{"base_model=./nonexistent", "bf16=true", "excess_length_strategy=drop", "learning_rate=0.1"}
	e := eval.Evaluation{Data: file, Models: []predict.NamedModel{{Path: result.Dir}}, Changes: append(want, "loss_type=softmax")}
	must(e.Run(t.Context(), listening))
	if !slices.Equal(unused, want) {
		t.Errorf("there are warnings of %q; want %q", unused, want)
	}
}

func TestModelsWithDifferentLossesAreNotComparedInSilence(t *testing.T) {
	testtool.Long(t)
	t.Parallel()
	e := eval.Evaluation{Data: candidates.file(t, 100, 6, "")}
	for _, loss := range []string{"logistic", "softmax"} {
		result := trained(t, candidates.recipe(t, e.Data, "max_steps=1", "loss_type="+loss))
		e.Models = append(e.Models, predict.NamedModel{Path: result.Dir})
	}

	for changes, want := range map[string]bool{"": true, "loss_type=softmax": false} {
		warned := false
		listening := env
		listening.OnEvent = func(event run.Event) {
			warning, _ := event.(run.Warning)
			warned = warned || strings.Contains(warning.Text, "losses cannot be compared")
		}

		e.Changes = strings.Fields(changes)
		must(e.Run(t.Context(), listening))
		if warned != want {
			t.Errorf("with the changes %q, there is a warning: %v; want %v", changes, warned, want)
		}
	}
}

func TestABaseModelWithoutItsTaskPrefixIsNotBeaten(t *testing.T) {
	t.Parallel()
	k := targets
	k.config = strings.Replace(k.config, "{", `{"task_specific_params": {"summarization": {"prefix": "sum: "}}, `, 1)
	r := k.recipe(t, k.file(t, 100, 8, ""), "max_steps=2", "lanes=1")

	if _, said := planAndNotes(t, must(r.With(`source_prefix="sum: "`))); strings.Contains(said, "prefixes") {
		t.Errorf("with a prefix, the plan says:\n%s", said)
	}

	p, said := planAndNotes(t, r)
	c := must(carillon.Train(testtool.Context(t), env, p, carillon.TrainOptions{Answers: -1})).Scores.Strongest()
	if !strings.Contains(said, `["sum: "]`) || c.Gain() <= c.Margin || c.Standing != metrics.Unclear {
		t.Errorf("the verdict is %+v, and the plan says:\n%s", c, said)
	}
}

func TestAnAddedTokenThatCannotBeLearnedIsRefused(t *testing.T) {
	t.Parallel()
	const inAnswer = `{"prompt": "q", "completion": "<think>"}`

	for _, tt := range []struct {
		script, record, set string
		isRefused           bool
	}{
		{"ab", inAnswer, "method=lora", false},
		{"ab", inAnswer, "lora.modules_to_save=[embed_tokens]", true},
		{"ab", inAnswer, "method=prefix", true},
		{"ab", inAnswer, "lora.modules_to_save=[lm_head]", false},
		{"ab", inAnswer, "method=full", false},
		{"a<think>", inAnswer, "method=lora", false},
		{"ab", `{"prompt": "<think>", "completion": "b"}`, "method=lora", false},
	} {
		r := recipeOfRecord(t, scriptedChatModel(t, tt.script), tt.record, "datasets[0].type=prompt_completion", tt.set)
		_, err := carillon.NewPlan(t.Context(), env, r)

		namesFix := err != nil && strings.Contains(err.Error(), `"<think>"`) && strings.Contains(err.Error(), "lora")
		if (err != nil) != tt.isRefused || namesFix != tt.isRefused {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}

func TestSpecialTokensInAnswersAreReported(t *testing.T) {
	t.Parallel()
	base := task{config: longLlama}.base(t)
	must(0, tokenizertest.Write(base, "the bell", 260, "</s>", "<yes>", "<end>"))

	_, said := planAndNotes(t, recipeOfRecord(t, base, `{"prompt": "q", "completion": "<yes></s>"}`))
	if !strings.Contains(said, `special tokens "<yes>", which`) {
		t.Errorf("the plan says:\n%s", said)
	}
}

func TestPublishedLayoutsTrainOrAsk(t *testing.T) {
	t.Parallel()

	repeat := func(n int, separator, format string) string {
		var parts []string
		for i := range n {
			parts = append(parts, strings.ReplaceAll(format, "#", strconv.Itoa(i)))
		}
		return strings.Join(parts, separator)
	}

	paragraphs := `[{"context": "It is in Ghent.", "qas": [` + repeat(10, ",",
		`{"question": "Where is bell #?", "answers": [{"text": "Ghent"}, {"text": "in Ghent"}], "is_impossible": false},
		{"question": "Who cast bell #?", "answers": [], "is_impossible": true}`) + `]}]`
	squad := `{"data": [{"paragraphs": ` + paragraphs + `}]}`
	byID := "{" + repeat(30, ",", `"a#": {"text": "Pay the rent by day #.", "summary": "Pay by #.", "note_text": "It says day #."}`) + "," +
		repeat(10, ",", `"b#": {"text": "Leave the flat by day #.", "summary": "Go by #."}`) + "}"

	for _, tt := range []struct{ config, records, set, want string }{
		{longLlama, squad, "seed=1", "20 examples"},
		{longLlama, squad, "chat_template=zephyr", "10 records with several answers"},
		{longBERT, squad, "seed=1", "span head"},
		{longLlama, repeat(9, "\n", `{"question": "Where is bell #?", "answer": ["tower #", "belfry #"]}`),
			"seed=1", "9 records with several"},
		{longLlama, strings.ReplaceAll(paragraphs, "question", "query_text"), "seed=1", "20 examples"},
		{longLlama, repeat(30, "\n", `{"text": "It rings # times.", "qa": [{"q": "How often?"}]}`), "seed=1", "nested lists"},
		{longLlama, repeat(30, "\n", `{"dialogue": "Is it # o'clock? Yes.", "summary1": "It is #.", "summary2": "They say #."}`),
			"datasets[0].output=summary1", "could give it away"},
		{longBERT, repeat(30, "\n", `{"page": "#", "text": "Ghent has # bells", "entities": [{"span": [0, 5]}]}`),
			"seed=1", "starts and ends"},
		{longLlama, byID, "datasets[0].input=text", "40 examples"},
		{longLlama, byID, "datasets[0].input=text,note_text", `10 of 40 records lack the input "note_text"`},
		{longLlama, strings.ReplaceAll(byID, "note_text", "comment"), "seed=1", "some records lack columns"},
		{longLlama, repeat(5000, "\n", `{"text#": "one two three"}`), "seed=1", "5000 columns"},
		{longBERT, repeat(30, "\n", `{"tokens": ["pay", "# 000"], "ner_tags": ["O", "B-SUM"]}
		{"tokens": ["no", "#", "bell"], "ner_tags": ["O", "O", "O"]}`), "seed=1", "type token_cls"},
		{longLlama, repeat(30, "\n", `{"source": ["It is #.", "It rings.", "We go."], "source_labels": [0, 1, 0], "target": "At #."}`),
			"seed=1", `set template: "{source}"`},
		{longBERT, `{"tokens": ["on", "1/2"], "ner_tags": ["O", "B-DATE"]}`, "task_type=token_cls", "I-DATE: 2"},
		{longBERT, `{"tokens": ["on", "May"], "ner_tags": ["O", "X-DATE"]}`, "task_type=token_cls", "no known prefix"},
	} {
		r := recipeOfRecord(t, task{config: tt.config}.base(t), tt.records, tt.set).Without("test_datasets")
		p, err := carillon.NewPlan(t.Context(), env, r)

		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(p.Report(), p.Report().Warnings())
		}
		if !strings.Contains(got, tt.want) {
			t.Errorf("%.60s with %s: want %q in:\n%s", tt.records, tt.set, tt.want, got)
		}
	}
}
