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
	"carillon/model"
	"carillon/model/sentence"
	"carillon/predict"
)

var (
	triplets = task{name: tasks.Embedding, config: bert, record: func(i int, text string) map[string]any {
		return map[string]any{"query": text, "pos": fmt.Sprint("is ", i), "neg": []string{fmt.Sprint("no ", i), "never"}[:1+i%2]}
	}}
	sameClass   = task{name: tasks.Embedding, config: bert, record: classes.record, set: []string{"task_type=embedding"}}
	candidates  = task{name: tasks.Reranker, config: bert, record: triplets.record, set: []string{"task_type=reranker"}}
	scoredPairs = task{
		name:   tasks.Similarity,
		config: gpt2,
		record: func(i int, text string) map[string]any {
			return map[string]any{"sentence1": text, "sentence2": fmt.Sprint("it is ", i), "score": float64(i%7) / 2}
		},
		set: []string{"task_type=similarity", "pooling=last"},
	}
	labeledPairs = task{
		name:   tasks.Reranker,
		config: bert,
		record: func(i int, text string) map[string]any {
			return map[string]any{"query": fmt.Sprint("is it ", i/2), "passage": text, "label": i % 2}
		},
		set: candidates.set,
	}
)

// The nodes, the run and each form of its result measure the same loss, so they have the same prompts, pooling and tensors. The
// validation set fits in one step, so that the nodes rank all of its documents too.
func TestEmbeddersAndRerankersAgree(t *testing.T) {
	const untuned, random = "the untuned base model", "a random order"
	for _, tt := range []struct {
		task
		set, baseline string
	}{
		{triplets, "method=lora pooling=max", untuned}, {scoredPairs, "method=full", untuned},
		{triplets, `method=lora prompts={"query":"ask","document":""} default_prompt_name=query`, untuned},
		{candidates.on(gpt2), "method=lora", random},
		{candidates, "method=lora loss_type=softmax", random}, {labeledPairs, "method=full", random},
	} {
		t.Run(string(tt.name)+" "+tt.set, func(t *testing.T) {
			if tt.set == "method=full" {
				testtool.Long(t)
			}
			t.Parallel()

			test := tt.file(t, 100, 2, "")
			recipe := tt.recipe(t, test, strings.Fields(tt.set+" max_steps=2 sequence_len=24")...)
			const prompts = `{"prompts": {"query": "q ", "passage": "p ", "any": "a "}, "default_prompt_name": "any"}`
			must(0, os.WriteFile(filepath.Join(recipe.Spec().BaseModel, hub.PromptsFile), []byte(prompts), 0o644))

			r := trained(t, recipe)
			if r.Task != tt.name || r.Scores == nil || r.Scores.Main().Baseline != tt.baseline || r.Scores.TFIDF == nil {
				t.Fatalf("the run is %+v, with the scores %+v", r.Record, r.Scores)
			}
			checkNodesAgree(t, r)

			forms := formsOf(t, r)[1:]
			if r.Method == "full" {
				forms[0] = t.TempDir()
				// The second export replaces the first.
				for range 2 {
					must(export.ScaleModel(forms[0], recipe.Spec().BaseModel, r.Export, 1, export.MergeOptions{}))
				}
			}

			for _, form := range forms {
				m := must(predict.Open(t.Context(), env, form))
				defer m.Close()
				if got := must(eval.Evaluate(t.Context(), m, test)).Scores().Values[metrics.Loss]; math.Abs(got-*r.ValidationLoss) > 1e-4 {
					t.Errorf("%s has a loss of %v, and the nodes %v", form, got, *r.ValidationLoss)
				}
				if tt.name == tasks.Reranker && tt.config == gpt2 && must(model.OpenTokenizer(m.Dir)).JoinsPairs() {
					t.Errorf("the tokenizer of %s puts nothing between a query and a document", form)
				}
				if recipe.Has("prompts") {
					checkCustomPrompts(t, m)
				}
				if tt.name == triplets.name {
					pairs := job.Dataset{Path: scoredPairs.file(t, 100, 4, "")}
					if x := must(eval.ReadFile(t.Context(), m, pairs, "task_type=similarity")).Examples[0]; x.Text2 == "" {
						t.Errorf("a scored pair is read as %+v", x)
					}
				}
			}
		})
	}
}

// checkCustomPrompts expects the prompt "ask" for queries and by default, and none for documents, in a model and in its files.
func checkCustomPrompts(t *testing.T, m *predict.Model) {
	t.Helper()

	if got := must(sentence.Read(m.Dir)).Roles(); got != (job.Prompts{Query: "ask", Default: "ask"}) {
		t.Errorf("%s has the prompts %+v", m.Dir, got)
	}

	got, _, err := m.Embedder().Embed(t.Context(), " why")
	must(0, err)
	want, _, err := m.Embedder().EmbedWithPrompt(t.Context(), "document", "ask why")
	must(0, err)
	if !slices.Equal(got[0], want[0]) {
		t.Errorf("%s does not embed a text after the recipe's default prompt", m.Dir)
	}
}

func TestWhatEmbeddersAndRerankersRefuse(t *testing.T) {
	for _, tt := range []struct {
		task
		set, want string
	}{
		{triplets, "method=prompt", "expected full, lora, ia3 or bitfit"},
		{triplets, "matryoshka_dims=[17]", "only 16 numbers"},
		{triplets, "lanes=1 micro_batch_size=1", "no in-batch negatives"},
		{triplets, `prompts={"passage":"p"}`, "expected query or document"},
		{triplets, "default_prompt_name=query", "a name that the key prompts sets"},
		{triplets, "watch=general", "expected a file"},
		{triplets, "baseline=id", "compared with TF-IDF"},
		{numbers, "task_type=similarity", "expects two texts"},
		{labeledPairs, "loss_type=softmax", "data.jsonl:1: loss_type softmax expects a positive and a negative"},
	} {
		_, err := carillon.NewPlan(t.Context(), env, tt.recipe(t, tt.file(t, 100, 4, ""), strings.Fields(tt.set)...))
		if !isInputError(err) || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %v, want %q", tt.set, err, tt.want)
		}
	}
}

func TestARerankerKeepsItsFormatOrIsRefused(t *testing.T) {
	const crossEncoder = `{"model_type": "CrossEncoder", `
	for _, tt := range []struct{ file, text, want string }{
		{hub.ModulesFile, `[{"type": "sentence_transformers.Transformer"}, {"type": "sentence_transformers.LogitScore"}]`, "LogitScore"},
		{hub.PromptsFile, crossEncoder + `"prompts": {"query": "Judge"}, "default_prompt_name": "query"}`, "default prompt"},
		{hub.TransformerFile, crossEncoder + `"modality_config": {"message": {}}}`, "chat template"},
	} {
		recipe := candidates.recipe(t, candidates.file(t, 100, 4, ""))
		must(0, os.WriteFile(filepath.Join(recipe.Spec().BaseModel, tt.file), []byte(tt.text), 0o644))

		_, err := carillon.NewPlan(t.Context(), env, recipe)
		if !isInputError(err) || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: %v, want %q", tt.file, err, tt.want)
		}
	}
}

func TestWarningsAboutPromptsPairsAndGraders(t *testing.T) {
	signs := graded
	signs.record = func(_ int, text string) map[string]any { return map[string]any{"prompt": text, "answer": "+"} }

	for _, tt := range []struct {
		task
		set, want string
	}{
		{scoredPairs, `prompts={"query":"q"}`, "set default_prompt_name"},
		{labeledPairs.on(gpt2), "task_type=seq_cls", "no token between the two texts"},
		{signs, `graders=[{"type":"rouge"}]`, "references as their own answers"},
	} {
		recipe := must(tt.recipe(t, tt.file(t, 100, 4, "")).With(tt.set))
		p := must(carillon.NewPlan(t.Context(), env, recipe))
		if got := strings.Join(p.Report().Warnings(), "\n"); !strings.Contains(got, tt.want) {
			t.Errorf("%s: the warnings lack %q:\n%s", tt.set, tt.want, got)
		}
	}
}
