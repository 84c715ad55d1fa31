package training

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"carillon"
	"carillon/backend"
	"carillon/backend/backendtest"
	"carillon/eval"
	"carillon/export"
	"carillon/export/infertest"
	"carillon/internal/testtool"
	"carillon/internal/tokenizer/tokenizertest"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/predict"
	"carillon/study/compare"
)

// These tests check that training, evaluating and predicting agree, for each task and each kind of result.

func TestMain(m *testing.M) {
	// The models are tiny, so by default the garbage collector would run very often.
	debug.SetGCPercent(400)
	carillon.RunChild()
	testtool.NoRaceExitDelay()
	m.Run()
}

var env = carillon.Env{Backend: backend.Go, Offline: true}

const (
	gpt2 = `{"model_type": "gpt2", "vocab_size": 260, "n_embd": 16, "n_head": 2, "n_layer": 1, "n_positions": 64, "initializer_range": ` +
		`0.3, "eos_token_id": 259}`
	bert = `{"model_type": "bert", "architectures": ["BertForMaskedLM"], "vocab_size": 260, "hidden_size": 16, "num_hidden_layers": 1,
"num_attention_heads": 2, "intermediate_size": 16, "max_position_embeddings": 64}`
)

// task is a tiny model, and records for it.
type task struct {
	name   tasks.Task
	config string
	record func(i int, text string) map[string]any
	set    []string
}

var (
	classes = task{name: tasks.SeqCls, config: gpt2, record: func(i int, text string) map[string]any {
		return map[string]any{"text": text, "label": []string{"up", "down"}[i%2]}
	}}
	numbers = task{name: tasks.Regression, config: gpt2, record: func(i int, text string) map[string]any {
		return map[string]any{"text": text, "label": float64(i%7) / 4.1}
	}}
	labelSets = task{name: tasks.MultiLabel, config: gpt2, record: func(i int, text string) map[string]any {
		return map[string]any{"text": text, "labels": []string{"up", "down", "third"}[i%2 : 2+i%3/2]}
	}}
	entities = task{name: tasks.TokenCls, config: bert, record: func(i int, text string) map[string]any {
		words := strings.Fields(text)
		return map[string]any{
			"tokens": words, "ner_tags": append(slices.Repeat([]string{"O"}, len(words)-1), []string{"B-UP", "B-DOWN"}[i%2]),
		}
	}}
	answers = task{name: tasks.CausalLM, config: gpt2, record: func(i int, text string) map[string]any {
		return map[string]any{"prompt": text, "completion": fmt.Sprint(" no ", i%3)}
	}}
	targets = task{name: tasks.Seq2SeqLM, config: infertest.T5, record: answers.record}
	masked  = task{
		name:   tasks.MaskedLM,
		config: bert,
		record: func(_ int, text string) map[string]any { return map[string]any{"text": text} },
		set:    []string{"task_type=masked_lm", "mlm_probability=0.5"},
	}
)

func must[T any](x T, err error) T {
	if err != nil {
		panic(err)
	}
	return x
}

// file writes n records, starting at the given number, and returns the path. Each text begins with filler, and ends with the word
// that determines its class.
func (k task) file(t *testing.T, from, n int, filler string) string {
	var text bytes.Buffer
	for i := from; i < from+n; i++ {
		r := k.record(i, fmt.Sprint(filler, i, []string{" rose", " fell"}[i%2]))
		r["id"] = i
		text.Write(append(must(json.Marshal(r)), '\n'))
	}

	path := filepath.Join(t.TempDir(), "data.jsonl")
	must(0, os.WriteFile(path, text.Bytes(), 0o644))
	return path
}

// base writes the task's model with random weights, and returns its directory.
func (k task) base(t *testing.T) string {
	base := t.TempDir()
	must(0, infertest.Make(backendtest.Go(t), base, k.config, 260, 1))
	if k.name == tasks.MaskedLM {
		must(0, tokenizertest.Write(base, "the bell", 260, "[MASK]", "[PAD]"))
		must(0, os.WriteFile(filepath.Join(base, "tokenizer_config.json"), []byte(`{"mask_token": "[MASK]", "pad_token": "[PAD]"}`), 0o644))
	}
	return base
}

// recipe returns a recipe whose validation examples are those of the file test.
func (k task) recipe(t *testing.T, test string, set ...string) carillon.Recipe {
	var recordType tasks.Task
	if k.name.HasLabelLists() {
		recordType = k.name
	}

	const format = `base_model: %q
datasets: [{path: %q, type: %q}]
test_datasets: [{path: %q, type: %q}]
method: lora
watch: none
lanes: 2
max_steps: 4
learning_rate: 0.02
output_dir: %q
`
	text := fmt.Sprintf(format, k.base(t), k.file(t, 0, 40, ""), recordType, test, recordType, filepath.Join(t.TempDir(), "run"))
	return must(must(recipe.Parse("r.yaml", []byte(text))).With(append(set, k.set...)...))
}

func TestTrainEvalAndPredictAgree(t *testing.T) {
	for _, tt := range []struct {
		task
		set string
	}{
		{classes, "method=lora"}, {classes, "method=lora sequence_len=6"}, {classes, "method=full"}, {classes, "method=feature"},
		{classes, "method=feature sequence_len=6"},
		{numbers, "method=lora"}, {numbers, "method=feature"},
		{labelSets, "method=lora"}, {labelSets, "method=feature"},
		{entities, "method=lora"}, {entities, "method=prompt sequence_len=6"}, {entities, "method=feature"},
		{answers, "method=lora"}, {answers, "method=full"}, {answers, "method=prefix"}, {answers, "method=feature"},
		{targets, "method=lora"}, {targets, "method=full"}, {targets, "method=feature"}, {masked, "method=lora"},
	} {
		t.Run(string(tt.name)+" "+tt.set, func(t *testing.T) {
			if tt.set != "method=lora" {
				testtool.Long(t)
			}
			t.Parallel()

			test := tt.file(t, 100, 12, "")
			p := must(carillon.NewPlan(t.Context(), env, tt.recipe(t, test, strings.Fields(tt.set)...)))
			r := must(carillon.Train(testtool.Context(t), env, p, carillon.TrainOptions{Answers: -1}))
			if r.Scores == nil || r.Task != tt.name || !reflect.DeepEqual(must(carillon.OpenRun(r.Dir)).Scores.Values, r.Scores.Values) {
				t.Fatalf("the run is %+v", r)
			}

			checkNodesAgree(t, r)
			for _, result := range formsOf(t, r) {
				tt.checkModel(t, result, test, r.Scores.Values[metrics.Loss])
			}
		})
	}
}

// checkNodesAgree compares the run's scores with the nodes' last evaluation.
func checkNodesAgree(t *testing.T, r *carillon.Run) {
	// A fitted classifier has no nodes, and the nodes of a masked language model use other masks.
	if r.IsFitted() || r.Task == tasks.MaskedLM {
		return
	}

	curve := must(r.Curve())
	last := curve[len(curve)-1]
	if math.Abs(*last.EvalLoss-*r.ValidationLoss) > 1e-4 {
		t.Errorf("the nodes measured a loss of %v, and the run has %v", *last.EvalLoss, *r.ValidationLoss)
	}

	if r.Task != tasks.SeqCls {
		return
	}
	if last.EvalAccuracy == nil {
		t.Fatal("the nodes measured no accuracy")
	}
	if want := r.Scores.Values[metrics.Accuracy]; *last.EvalAccuracy != want {
		t.Errorf("the nodes measured an accuracy of %v, and the run has %v", *last.EvalAccuracy, want)
	}
}

// formsOf returns the directories of a run, of a standalone copy of its result, and for LoRA of the merged model.
func formsOf(t *testing.T, r *carillon.Run) []string {
	forms := []string{r.Dir, filepath.Join(t.TempDir(), "copy")}
	must(0, os.CopyFS(forms[1], os.DirFS(r.Export)))
	if r.Method == "lora" {
		forms = append(forms, filepath.Join(t.TempDir(), "merged"))
		must(export.MergeScaled(forms[2], must(r.Settings()).Spec().BaseModel, r.Export, 1, export.MergeOptions{}))
	}
	return forms
}

// checkModel checks a model on the run's validation file, on texts that are longer than any in training, and on texts that
// exceed the model's context.
func (k task) checkModel(t *testing.T, name, test string, loss float64) {
	m := must(predict.Open(t.Context(), env, name))
	defer m.Close()

	if s := k.checkFile(t, m, test, 12); math.Abs(s.Values[metrics.Loss]-loss) > 1e-4 || s.Examples != 12 {
		t.Errorf("%s: %+v; the run has a loss of %v", name, s, loss)
	}

	// A token classifier truncates no text.
	if k.name == tasks.TokenCls {
		if s := k.checkFile(t, m, k.file(t, 300, 2, strings.Repeat("zq ", 40)), 2); s.Cut != 0 || s.Tokens != 2*42 {
			t.Errorf("%s, texts beyond the context: %+v", name, s)
		}
		return
	}

	limit := m.Input.MaxLength
	s := k.checkFile(t, m, k.file(t, 200, 6, "zq xj vk wz qx "), 6)
	keptAll := s.Examples == 6 && s.Cut == 0
	cutAll := s.Cut == 6
	if (limit == 0 && !keptAll) || (limit > 0 && !cutAll) {
		t.Errorf("%s, longer texts with a limit of %d: %+v", name, limit, s)
	}

	if k.name.HasHead() && len(m.BaseName) > 0 {
		if s := k.checkFile(t, m, k.file(t, 300, 4, strings.Repeat("zq ", 40)), 4); s.Cut != 4 {
			t.Errorf("%s, texts beyond the context: %+v", name, s)
		}
	}
}

// checkFile evaluates a file, and compares the scores with those computed from the file of predictions.
func (k task) checkFile(t *testing.T, m *predict.Model, file string, records int) metrics.Scores {
	data := must(eval.ReadFile(t.Context(), m, carillon.Dataset{Path: file}))
	s := must(eval.EvaluateData(t.Context(), m, data, eval.Options{Answers: carillon.AllAnswers})).Scores()

	left := 0
	for _, n := range s.LeftOut {
		left += n
	}
	if s.Records != records || s.Examples+left != records {
		t.Errorf("%d records went in: %+v", records, s)
	}

	// A masked language model makes no predictions.
	if k.name == tasks.MaskedLM {
		return s
	}

	inputs := must(m.Reader().ReadInputs(t.Context(), carillon.Dataset{Path: file}))
	var text bytes.Buffer
	predictions := must(m.PredictInputs(t.Context(), inputs, carillon.PredictOptions{}))
	must(0, m.Table(inputs, predictions).WriteJSON(&text))
	if name, want := k.scoreOf(text.String()); math.Abs(s.Values[name]-want) > 1e-9 {
		t.Errorf("%s of %s is %v, and %v in the predictions:\n%s", name, m.Name, s.Values[name], want, &text)
	}
	return s
}

// scoreOf computes the task's main score from lines of predictions.
func (k task) scoreOf(lines string) (name string, mean float64) {
	n := float64(strings.Count(lines, "\n"))
	for line := range strings.Lines(lines) {
		var r struct {
			Label, Prediction  any
			Labels             []string
			Tags               []any `json:"ner_tags"`
			Completion, Answer string
		}
		must(0, json.Unmarshal([]byte(line), &r))

		switch k.name {
		case tasks.SeqCls:
			name = metrics.Accuracy
			if r.Label == r.Prediction {
				mean += 1 / n
			}
		case tasks.MultiLabel:
			name = metrics.Accuracy
			slices.Sort(r.Labels)
			if fmt.Sprint(r.Labels) == fmt.Sprint(r.Prediction) {
				mean += 1 / n
			}
		case tasks.TokenCls:
			// All texts of a file have the same number of words.
			name = metrics.Accuracy
			for i, tag := range r.Prediction.([]any) {
				if tag == r.Tags[i] {
					mean += 1 / n / float64(len(r.Tags))
				}
			}
		case tasks.Regression:
			name = metrics.MSE
			mean += math.Pow(r.Label.(float64)-r.Prediction.(float64), 2) / n
		default:
			name = metrics.TokenF1
			mean += metrics.OfTexts([]string{r.Answer}, [][]string{{r.Completion}})[metrics.TokenF1] / n
		}
	}
	return name, mean
}

func TestBagOfWordsAgrees(t *testing.T) {
	t.Parallel()
	test := classes.file(t, 100, 12, "")
	p := must(carillon.NewPlan(t.Context(), env, classes.recipe(t, test)))
	table := must(compare.Run(testtool.Context(t), env, p, compare.Config{Methods: []string{"feature"}}))

	for _, row := range table.Rows[1:] {
		m := must(predict.Open(t.Context(), env, row.Saved))
		defer m.Close()
		s := classes.checkFile(t, m, test, 12)
		if _, hasAUC := s.Values[metrics.ROCAUC]; s.Values[metrics.Accuracy] != row.Quality || !hasAUC {
			t.Errorf("%s has %v in the table, and %+v", row.Method, row.Quality, s)
		}
		classes.checkFile(t, m, classes.file(t, 200, 6, "zq xj vk wz qx "), 6)
	}

	if majority, words := table.Rows[0], table.Rows[1]; majority.Quality != 0.5 || words.Quality != 1 {
		t.Errorf("the baselines are %+v and %+v", majority, words)
	}
}

func TestRecordsThatCannotBeMeasuredAreCounted(t *testing.T) {
	t.Parallel()
	m := must(predict.Open(t.Context(), env, answers.recipe(t, "unused").Spec().BaseModel))
	defer m.Close()

	file := answers.file(t, 0, 3, "")
	tooLong := answers.file(t, 3, 2, strings.Repeat("zq ", 40))
	text := append(must(os.ReadFile(file)), must(os.ReadFile(tooLong))...)
	must(0, os.WriteFile(file, append(text, "{\"prompt\": 3}\n"...), 0o644))

	if _, err := eval.Evaluate(t.Context(), m, file); !isInputError(err) || !strings.Contains(err.Error(), "data.jsonl:6") {
		t.Errorf("a bad record: %v", err)
	}

	data := must(eval.ReadFile(t.Context(), m, carillon.Dataset{Path: file}, "on_bad_row=skip"))
	s := must(eval.EvaluateData(t.Context(), m, data, eval.Options{})).Scores()
	if s.Records != 6 || s.Examples != 3 || len(s.LeftOut) != 2 || s.LeftOut["bad record"] != 1 {
		t.Errorf("%+v; want 3 measured, 2 too long and 1 bad", s)
	}
}

func isInputError(err error) bool {
	_, ok := errors.AsType[*carillon.InputError](err)
	return ok
}

func TestBadInputHasItsType(t *testing.T) {
	t.Parallel()
	recipe := classes.recipe(t, classes.file(t, 100, 4, ""))

	_, zero := carillon.NewPlan(t.Context(), carillon.Env{}, carillon.Recipe{})
	_, key := recipe.With("lanse=2")
	_, long := carillon.NewPlan(t.Context(), env, must(recipe.With("sequence_len=65")))
	_, file := carillon.LoadRecipe("none.yaml")
	_, model := predict.Open(t.Context(), env, t.TempDir())
	_, noRun := carillon.Resume(t.Context(), env, recipe, nil)
	_, noPlan := carillon.Train(testtool.Context(t), env, &carillon.Plan{}, carillon.TrainOptions{})
	_, noClient := carillon.Train(testtool.Context(t), env, must(carillon.NewPlan(t.Context(), env, recipe)),
		carillon.TrainOptions{Runner: carillon.Cluster{}})
	_, noModel := new(carillon.Model).Generate(t.Context(), carillon.PredictOptions{}, "the bell")

	m := must(predict.Open(t.Context(), env, recipe.Spec().BaseModel))
	must(0, m.Close())
	_, closed := m.Predict(t.Context(), "the bell")

	for i, err := range []error{zero, key, long, file, model, noRun, noPlan, noClient, noModel, closed} {
		if !isInputError(err) {
			t.Errorf("%d: %v is no InputError", i, err)
		}
	}
}

func TestAPlanWithoutWeightsIsNotTrained(t *testing.T) {
	t.Parallel()
	recipe := classes.recipe(t, classes.file(t, 100, 4, ""))
	with := must(carillon.PreviewPlan(t.Context(), env, recipe))
	must(0, os.Remove(filepath.Join(recipe.Spec().BaseModel, "model.safetensors")))
	without := must(carillon.PreviewPlan(t.Context(), env, recipe))
	if !reflect.DeepEqual(with.Spec, without.Spec) || !reflect.DeepEqual(with.Report(), without.Report()) {
		t.Errorf("the plan is %+v, and without weights %+v", with.Spec, without.Spec)
	}

	_, planned := carillon.NewPlan(t.Context(), env, recipe)
	_, trained := carillon.Train(testtool.Context(t), env, without, carillon.TrainOptions{})
	if !isInputError(planned) || !isInputError(trained) || planned.Error() != trained.Error() {
		t.Errorf("planning: %v; training: %v; want one error", planned, trained)
	}
}
