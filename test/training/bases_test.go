package training

import (
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"carillon"
	"carillon/export"
	"carillon/internal/hub/hubtest"
	"carillon/internal/testtool"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/metrics"
	"carillon/plan"
	"carillon/run"
)

// These tests start from base models that were made for another task.

// planAndNotes returns a plan, and the notes and warnings that come with it.
func planAndNotes(t *testing.T, recipe carillon.Recipe) (*carillon.Plan, string) {
	var mu sync.Mutex
	var notes []string
	listening := env
	listening.OnEvent = func(e carillon.Event) {
		mu.Lock()
		defer mu.Unlock()
		if n, ok := e.(run.Note); ok {
			notes = append(notes, n.Text)
		}
	}

	p := must(carillon.NewPlan(t.Context(), listening, recipe))
	p.AnnounceSettings(listening)
	return p, strings.Join(slices.Concat(notes, p.Report().Warnings()), "\n")
}

// The nodes, the adapter and the merged model compute the same, although the base has another head or no pooler.
func TestResultsOfBasesWithOtherHeadsAgree(t *testing.T) {
	testtool.Long(t)
	threeClasses := strings.Replace(gpt2, "{", `{"architectures": ["GPT2ForSequenceClassification"], "num_labels": 3, `, 1)
	for _, tt := range []struct {
		task
		config, method, said string
	}{
		{classes, threeClasses, "lora", "is replaced by a new one for seq_cls with 2 labels"},
		{answers, threeClasses, "lora", "is not used"},
		{classes, bert, "ia3", "the base model has no pooler"},
	} {
		t.Run(tt.said, func(t *testing.T) {
			t.Parallel()

			tt.task.config = tt.config
			test := tt.file(t, 100, 4, "")
			p, said := planAndNotes(t, tt.recipe(t, test, "method="+tt.method, "max_steps=1", "length_buckets=[16]", "sequence_len=16"))
			if !strings.Contains(said, tt.said) {
				t.Errorf("the plan says:\n%s", said)
			}

			r := must(carillon.Train(testtool.Context(t), env, p, carillon.TrainOptions{Answers: -1}))
			checkNodesAgree(t, r)

			merged := filepath.Join(t.TempDir(), "merged")
			must(export.MergeScaled(merged, p.Spec.BaseModel, r.Export, 1, export.MergeOptions{}))
			m := must(carillon.Open(t.Context(), env, merged))
			defer m.Close()

			got := must(m.Evaluate(t.Context(), test)).Scores().Values[metrics.Loss]
			sameLoss := math.Abs(got-*r.ValidationLoss) < 1e-4
			if m.Task != tt.name || !sameLoss {
				t.Errorf("the merged model is for %s and has a loss of %v; the run has %v", m.Task, got, *r.ValidationLoss)
			}
		})
	}
}

// If the base model has no pooler, PEFT would create a random one. LoRA therefore trains and saves the pooler.
func TestLoRASavesAPoolerThatTheBaseLacks(t *testing.T) {
	t.Parallel()
	k := task{name: tasks.SeqCls, config: bert, record: classes.record}
	p, said := planAndNotes(t, k.recipe(t, k.file(t, 100, 4, "")))
	if !slices.Equal(p.Spec.LoRA.ModulesToSave, []string{"pooler"}) || strings.Contains(said, "pooler") {
		t.Errorf("modules_to_save is %q, and the plan says:\n%s", p.Spec.LoRA.ModulesToSave, said)
	}
}

func TestAnUnsupportedModelIsNotFetched(t *testing.T) {
	s := hubtest.Start(t)
	s.Add("me/bart", map[string][]byte{"config.json": []byte(`{"model_type": "bart"}`), "model.safetensors": []byte("weights")})
	recipe := must(classes.recipe(t, "unread.jsonl").With("base_model=me/bart"))
	_, err := carillon.NewPlan(t.Context(), carillon.Env{}, recipe)

	asked := strings.Join(s.Requests(), " ")
	refused := isInputError(err) && strings.Contains(err.Error(), `me/bart: config.json: model_type "bart"`)
	if !refused || strings.Contains(asked, "safetensors") {
		t.Errorf("%v, after %s", err, asked)
	}
}

func TestFeaturePoolsAsTheBaseModelSays(t *testing.T) {
	s := hubtest.Start(t)
	recipe := classes.recipe(t, classes.file(t, 100, 4, ""), "method=feature")
	files := map[string][]byte{"1_Pooling/config.json": []byte(`{"pooling_mode_lasttoken": true}`)}
	for _, name := range testtool.NamesIn(t, recipe.Spec().BaseModel) {
		files[name] = must(os.ReadFile(filepath.Join(recipe.Spec().BaseModel, name)))
	}
	s.Add("me/embedder", files)

	for set, want := range map[string]string{
		"seed=1": "mean", "base_model=me/embedder": "last", "base_model=me/embedder pooling=mean": "mean",
	} {
		p := must(carillon.NewPlan(t.Context(), carillon.Env{}, must(recipe.With(strings.Fields(set)...))))
		if got := p.Spec.Pooling; got != want {
			t.Errorf("%s: %s; want %s", set, got, want)
		}
	}
}

func TestAChatTemplateWithoutItsTokenIsFixedAlikeOnResume(t *testing.T) {
	t.Parallel()
	k := task{
		name:   tasks.CausalLM,
		config: gpt2,
		record: func(_ int, text string) map[string]any {
			messages := []map[string]string{{"role": "user", "content": text[:1]}, {"role": "assistant", "content": "b"}}
			return map[string]any{"messages": messages}
		},
		set: []string{"chat_template=chatml"},
	}

	r := k.recipe(t, k.file(t, 100, 4, ""))
	p, said := planAndNotes(t, r)
	if !strings.Contains(said, "its EOS token, <|endoftext|>, is used instead") ||
		!strings.Contains(p.Spec.ChatTemplate, "<|endoftext|>") {
		t.Errorf("the template is %q, and the plan says:\n%s", p.Spec.ChatTemplate, said)
	}
	if diff := recipe.Differences(must(plan.Continue(t.Context(), env, r, p.Spec)).Spec, p.Spec); diff != nil {
		t.Error(diff)
	}
}
