package training

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon"
	"carillon/eval"
	"carillon/export"
	"carillon/internal/hub"
	"carillon/internal/testtool"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/predict"
	"carillon/run/report"
)

var (
	classifiedPairs = task{name: tasks.SeqCls, config: bert, record: func(i int, text string) map[string]any {
		return map[string]any{"sentence1": text, "sentence2": fmt.Sprint("it is ", i), "label": []string{"up", "down"}[i%2]}
	}}
	ratedPairs = task{config: bert, record: scoredPairs.record}
)

// planOnEmbeddings plans the task on a base model that has mean pooling and a prompt.
func (k task) planOnEmbeddings(t *testing.T, test, set string) (*carillon.Plan, error) {
	recipe := k.recipe(t, test, strings.Fields(set)...)

	for file, text := range map[string]string{
		hub.PoolingFile: `{"pooling_mode_mean_tokens": true}`,
		hub.PromptsFile: `{"prompts": {"any": "a "}, "default_prompt_name": "any"}`,
	} {
		path := filepath.Join(recipe.Spec().BaseModel, file)
		must(0, os.MkdirAll(filepath.Dir(path), 0o755))
		must(0, os.WriteFile(path, []byte(text), 0o644))
	}

	return carillon.NewPlan(t.Context(), env, recipe)
}

func TestAnEmbeddingModelIsUsedAsItWasTrained(t *testing.T) {
	for _, tt := range []struct {
		task
		set, want string
	}{
		{classes, "", "seq_cls, pooling mean, 1 embeddings"},
		{classes, "pooling=none", "seq_cls, pooling none, 0 embeddings"},
		{classes, "method=prefix", "seq_cls, pooling , 0 embeddings"},
		{classes, "method=prefix pooling=mean", "no model that sentence-transformers can run"},
		{classes, "method=feature pooling=none", "needs one vector for each text"},
		{entities, "", "token_cls, pooling , 0 embeddings"},
		{classifiedPairs, "", "seq_cls, pooling mean, 2 embeddings"},
		{ratedPairs, "", "similarity, pooling mean, 0 embeddings"},
		{ratedPairs, "task_type=regression", "regression, pooling mean, 2 embeddings"},
		{ratedPairs, "method=feature", "regression, pooling mean, 2 embeddings"},
		{ratedPairs, "pooling=none", "regression, pooling none, 0 embeddings"},
	} {
		p, err := tt.planOnEmbeddings(t, tt.file(t, 100, 4, ""), tt.set)

		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("%s, pooling %s, %d embeddings", p.Spec.TaskType, p.Spec.Pooling, p.Spec.Input.Embeddings)
		}
		if !strings.Contains(got, tt.want) {
			t.Errorf("%q: %s; want %s", tt.set, got, tt.want)
		}
	}
}

func TestTheDefaultLengthFitsTheLongerTextOfAPair(t *testing.T) {
	p := must(classifiedPairs.planOnEmbeddings(t, classifiedPairs.file(t, 100, 4, "zq xj vk wz qx kq "), ""))
	if n := p.Report().Truncated; n > 0 {
		t.Errorf("sequence_len %d truncates %d pairs", p.Spec.SequenceLen, n)
	}
}

// The nodes, each form of the result, and a job that continues it compute the same loss.
func TestPooledClassifiersAgree(t *testing.T) {
	for i, tt := range []struct {
		task
		set string
	}{
		{classifiedPairs, "method=lora label_smoothing_factor=0.3"},
		{classifiedPairs.on(gpt2), "method=full pooling=last sequence_len=12"},
		{numbers.on(bert), "method=bitfit"},
		{labelSets, "method=ia3"},
	} {
		t.Run(tt.set, func(t *testing.T) {
			if i > 0 {
				testtool.Long(t)
			}
			t.Parallel()

			test := tt.file(t, 100, 12, "")
			p := must(tt.planOnEmbeddings(t, test, tt.set))
			r := must(carillon.Train(testtool.Context(t), env, p, carillon.TrainOptions{}))
			if r.Scores == nil || r.AdapterSHA256 != must(export.WeightsSHA256(r.Export)) {
				t.Fatalf("the run is %+v", r.Record)
			}
			checkNodesAgree(t, r)

			if note := report.PooledNote(r.Export); strings.Contains(note, "of a pair") != p.Spec.Input.ReadsPairs() {
				t.Errorf("the note is %q", note)
			}

			forms := formsOf(t, r)[1:]
			start := "init_from=" + r.Export
			baseline := metrics.InitFrom
			if r.ExportsFullModel() {
				baseline = metrics.Untuned
				start = "base_model=" + r.Export
				forms = append(forms, t.TempDir())
				must(export.ScaleModel(forms[1], p.Spec.BaseModel, r.Export, 1, export.MergeOptions{}))
			}

			for _, form := range forms {
				checkLoss(t, form, test, r.Scores.Values[metrics.Loss])
				checkIsNoSequenceClassifier(t, form)
			}

			recipe := must(p.Recipe.With(start, "learning_rate=1e-9", "max_steps=1", "output_dir="+t.TempDir()))
			next := trained(t, recipe)
			checkLoss(t, next.Dir, test, r.Scores.Values[metrics.Loss])

			if c := comparisonWith(t, next, baseline); math.Abs(c.Gain()) > 1e-4 {
				t.Errorf("the continued model differs from its start: %v", c)
			}
		})
	}
}

func checkLoss(t *testing.T, name, file string, want float64) {
	t.Helper()
	m := must(predict.Open(t.Context(), env, name))
	defer m.Close()

	if got := must(eval.Evaluate(t.Context(), m, file)).Scores().Values[metrics.Loss]; math.Abs(got-want) > 1e-4 {
		t.Errorf("%s has a loss of %v, want %v", name, got, want)
	}
}

func checkIsNoSequenceClassifier(t *testing.T, dir string) {
	t.Helper()
	for _, file := range must(filepath.Glob(filepath.Join(dir, "*config.json"))) {
		text := string(must(os.ReadFile(file)))
		if strings.Contains(text, "ForSequenceClassification") || strings.Contains(text, "SEQ_CLS") {
			t.Errorf("%s names a head that the model does not have:\n%s", file, text)
		}
	}
}

func comparisonWith(t *testing.T, r *carillon.Run, kind metrics.BaselineKind) metrics.Comparison {
	t.Helper()
	i := slices.IndexFunc(r.Scores.Comparisons, func(c metrics.Comparison) bool { return c.Kind == kind })
	if i < 0 {
		t.Fatalf("the run is not compared with %s: %v; its warnings are %q", kind, r.Scores.Comparisons, r.Warnings)
	}
	return r.Scores.Comparisons[i]
}

// The frozen baseline in a run's verdict equals the model that method feature trains.
func TestTheFrozenBaselineIsMethodFeature(t *testing.T) {
	for _, k := range []task{classifiedPairs, numbers, labelSets, entities} {
		t.Run(string(k.name), func(t *testing.T) {
			testtool.Long(t)
			t.Parallel()

			train := func(set string) *carillon.Run {
				p := must(k.planOnEmbeddings(t, k.file(t, 100, 12, ""), set))
				return must(carillon.Train(testtool.Context(t), env, p, carillon.TrainOptions{}))
			}

			frozen := comparisonWith(t, train("batch_size=10"), metrics.Frozen)
			if want := train("method=feature").Scores.Values[frozen.Metric]; math.Abs(frozen.Baseline-want) > 1e-4 {
				t.Errorf("%v; method feature has %v", frozen, want)
			}
		})
	}
}

func TestAContinuedJobKeepsItsScaleAndIsComparedWithItsStart(t *testing.T) {
	testtool.Long(t)
	t.Parallel()

	p := must(ratedPairs.planOnEmbeddings(t, ratedPairs.file(t, 98, 5, ""), "max_steps=1"))
	first := must(carillon.Train(testtool.Context(t), env, p, carillon.TrainOptions{}))

	lowScores := fmt.Sprintf(`datasets=[{"path":%q,"type":"regression"}]`, ratedPairs.file(t, 0, 5, ""))
	next := must(carillon.NewPlan(t.Context(), env, must(p.Recipe.With(lowScores, "init_from="+first.Export, "output_dir="+t.TempDir()))))
	if next.Spec.Input.Unit != p.Spec.Input.Unit {
		t.Errorf("the scale %v has become %v", p.Spec.Input.Unit, next.Spec.Input.Unit)
	}

	comparisonWith(t, must(carillon.Train(testtool.Context(t), env, next, carillon.TrainOptions{})), metrics.InitFrom)
}

func TestAClassifierOfPairsRefusesOneText(t *testing.T) {
	p := must(classifiedPairs.planOnEmbeddings(t, classifiedPairs.file(t, 100, 4, ""), "method=feature"))
	r := must(carillon.Train(testtool.Context(t), env, p, carillon.TrainOptions{}))

	m := must(predict.Open(t.Context(), env, r.Export))
	defer m.Close()

	single := must(classes.planOnEmbeddings(t, classes.file(t, 100, 4, ""), ""))
	d := must(eval.Validation(t.Context(), must(single.Corpus(t.Context(), env)), single.Spec))
	if _, err := eval.EvaluateData(t.Context(), m, d, eval.Options{}); !strings.Contains(fmt.Sprint(err), "trained on pairs") {
		t.Errorf("an evaluation gives %v", err)
	}

	m.Input = job.InputFormat{Embeddings: 2} // The names of its columns are unknown.
	if _, err := m.Predict(t.Context(), "the bell"); !strings.Contains(fmt.Sprint(err), "not a single text") {
		t.Errorf("a prediction gives %v", err)
	}
}
