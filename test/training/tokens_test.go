package training

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon"
	"carillon/backend/backendtest"
	"carillon/export/infertest"
	"carillon/plan"
)

// tinyDecoder makes a Llama without a chat template, whose tokenizer leaves some rows of the embeddings unused.
func tinyDecoder(t *testing.T, tied bool, spareRows int) string {
	config := fmt.Sprintf(`{"model_type": "llama", "architectures": ["LlamaForCausalLM"], "vocab_size": %d, "hidden_size": 16,
		"intermediate_size": 32, "num_attention_heads": 2, "num_hidden_layers": 1, "max_position_embeddings": 64,
		"initializer_range": 0.2, "tie_word_embeddings": %t, "eos_token_id": 259}`, infertest.Vocab+spareRows, tied)

	dir := t.TempDir()
	must(0, infertest.Make(backendtest.Go(t), dir, config, infertest.Vocab, 1))
	return dir
}

var chatML = []string{"chat_template=chatml", "tokens=<|im_start|>", "special_tokens={eos_token: <|im_end|>}"}

func TestNewTokensAreLearned(t *testing.T) {
	t.Parallel()

	for _, tt := range []struct {
		method    string
		tied      bool
		spareRows int
		indices   string
	}{
		{"lora", true, 0, "map[embed_tokens:[260 261]]"},
		{"lora", false, 1, "map[embed_tokens:[260 261] lm_head:[260 261]]"},
		{"full", false, 4, ""},
	} {
		t.Run(fmt.Sprint(tt.method, " tied ", tt.tied), func(t *testing.T) {
			t.Parallel()

			set := append([]string{"method=" + tt.method, "max_steps=25", "learning_rate=0.03"}, chatML...)
			recipe := recipeOfRecord(t, tinyDecoder(t, tt.tied, tt.spareRows), chatRecord, set...)

			p, _ := planAndNotes(t, recipe)
			checkResumesAlike(t, p)
			if l := p.Spec.LoRA; l != nil && fmt.Sprint(l.TrainableTokenIndices) != tt.indices {
				t.Errorf("the trainable tokens are %v, want %s", l.TrainableTokenIndices, tt.indices)
			}

			r := trained(t, recipe)
			results := []string{r.Dir, r.Export}
			if tt.method == "lora" {
				merged := filepath.Join(t.TempDir(), "merged")
				must(carillon.Export(t.Context(), env, r.Export, carillon.ExportOptions{Format: carillon.Merged, Out: merged}))
				results = append(results, merged)
			}

			for _, result := range results {
				m := must(carillon.Open(t.Context(), env, result))
				if got := must(m.Predict(t.Context(), "q"))[0]; got.Answer != "b" {
					t.Errorf("%s answers %+v, want b and its end", result, got)
				}
				must(0, m.Close())
			}
		})
	}
}

func TestAJobContinuesWithTheTokensOfInitFrom(t *testing.T) {
	t.Parallel()

	base := tinyDecoder(t, false, 0)
	first := trained(t, recipeOfRecord(t, base, chatRecord, append([]string{"max_steps=3", "learning_rate=0.03"}, chatML...)...))

	recipe := recipeOfRecord(t, base, chatRecord, "init_from="+first.Export)
	p, _ := planAndNotes(t, recipe)
	checkResumesAlike(t, p)

	_, err := plan.Make(t.Context(), env, must(recipe.With("tokens=<more>")))
	if err == nil || !strings.Contains(err.Error(), "merge the adapter") {
		t.Errorf("with another token: %v", err)
	}

	curve := must(first.Curve())
	want := *curve[len(curve)-1].EvalLoss
	if got := must(trained(t, recipe).Curve())[0].Loss; math.Abs(got-want) > 1e-4 {
		t.Errorf("the second job starts at the loss %g, and the first has ended at %g", got, want)
	}
}

func TestAnUntrainedEOSGetsTrainableRows(t *testing.T) {
	t.Parallel()

	// A user has resized the model in transformers, and made the new token its EOS.
	extended, _ := planAndNotes(t, recipeOfRecord(t, tinyDecoder(t, true, 0), chatRecord, chatML...))
	base := filepath.Join(t.TempDir(), "resized")
	must(0, os.Symlink(extended.Spec.BaseModel, base))

	const text = `{"text": "q"}`
	p, _ := planAndNotes(t, recipeOfRecord(t, base, text))
	if got := fmt.Sprint(p.Spec.LoRA.TrainableTokenIndices); got != "map[embed_tokens:[260]]" {
		t.Errorf("the trainable tokens are %s, want only the EOS token", got)
	}

	_, err := plan.Make(t.Context(), env, recipeOfRecord(t, base, text, "method=ia3"))
	if err == nil || !strings.Contains(err.Error(), `"<|im_end|>", and this job leaves their embeddings frozen: use method lora or full`) {
		t.Errorf("with ia3: %v", err)
	}
}

func TestATokenThatTheModelHasIsNotNew(t *testing.T) {
	t.Parallel()

	base := tinyDecoder(t, true, 0)
	for set, isChanged := range map[string]bool{"{eos_token: <|endoftext|>}": false, "{pad_token: <|endoftext|>}": true} {
		p, _ := planAndNotes(t, recipeOfRecord(t, base, `{"text": "q"}`, "method=ia3", "special_tokens="+set))
		if (p.Spec.BaseModel != base) != isChanged {
			t.Errorf("%s: the base model is %s", set, p.Spec.BaseModel)
		}
	}
}

func TestTokensThatAJobCannotLearnAreRefused(t *testing.T) {
	t.Parallel()
	base := tinyDecoder(t, false, 0)

	for set, want := range map[string]string{
		"method=prefix":                                    "leaves their embeddings frozen: use method lora or full",
		"tokens=Größe":                                     "transformers would garble it",
		"special_tokens={end: x}":                          `"end" is unknown`,
		"special_tokens={eos_token: [a, b]}":               "eos_token has 2 tokens",
		"lora.modules_to_save=[lm_head]":                   `embeddings of the new tokens "<|im_end|>", "<|im_start|>" frozen`,
		"lora.modules_to_save=[embed_tokens]":              `never learned the added tokens "<|im_end|>"`,
		"lora.trainable_token_indices={embed_tokens: 260}": `never learned the added tokens "<|im_end|>"`,
		"lora.trainable_token_indices={lm_head: 262}":      "262; expected ids below the model's 262 tokens",
		"lora.trainable_token_indices={q_proj: 1}":         "q_proj has no rows for tokens",
		"lora.trainable_token_indices={wte: 1}":            `the model has no module "wte"`,
	} {
		recipe, err := recipeOfRecord(t, base, chatRecord, chatML...).With(set)
		if err == nil {
			_, err = plan.Make(t.Context(), env, recipe)
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", set, err, want)
		}
	}
}
