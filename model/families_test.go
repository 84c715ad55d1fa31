package model

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"carillon/families"
	"carillon/nn"
)

func TestClassesOfOtherFamiliesAreRefused(t *testing.T) {
	for class, config := range map[string]string{
		"RobertaForQuestionAnswering": maskedConfigs["bert"],
		"BertForMaskedLM":             maskedConfigs["roberta"],
	} {
		config := regexp.MustCompile(`\["\w+"\]`).ReplaceAllString(config, `["`+class+`"]`)
		modelType, _, err := families.Parse([]byte(config + "}"))
		want := `architecture "` + class + `" is unknown for ` + modelType + "; expected one of ["
		if err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
}

// A directory without a tokenizer_config.json has the special tokens of its family's
// tokenizer, as in transformers.
func TestSpecialTokensFollowFromTheModelType(t *testing.T) {
	vocabulary, err := os.ReadFile("../internal/tokenizer/testdata/qwen2/tokenizer.json")
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct{ config, pad, text string }{
		{`{"model_type": "qwen2"}`, "<|endoftext|>", "a"},
		{`{"model_type": "qwen3"}`, "<|endoftext|>", "a"},
		{`{"model_type": "mistral", "bos_token_id": 2001}`, "", "<|im_start|>a"},
		{`{"model_type": "gemma", "bos_token_id": 2001}`, "", "<|im_start|>a"}, // only its tokenizer is supported
		{`{"model_type": "unknown", "bos_token_id": 2001}`, "", "a"},
	} {
		dir := t.TempDir()
		for name, data := range map[string]string{"tokenizer.json": string(vocabulary), "config.json": tt.config} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(data), 0o644); err != nil {
				t.Fatal(err)
			}
		}

		tok, err := OpenTokenizer(dir)
		if err != nil {
			t.Fatal(err)
		}

		text := tok.Decode(tok.AddSpecialTokens(tok.Encode("a", nil), nil))
		if pad := tok.SpecialText("pad_token"); pad != tt.pad || text != tt.text {
			t.Errorf("%s: pad_token %q and text %q, want %q and %q", tt.config, pad, text, tt.pad, tt.text)
		}
	}
}

// The table of families names each model_type.
func TestTheGuideListsAllFamilies(t *testing.T) {
	page, err := os.ReadFile("../docs/guides/base-models.md")
	check(t, err)
	for modelType := range families.ByModelType {
		if !strings.Contains(string(page), "`"+modelType+"`") {
			t.Errorf("base-models.md does not list %s", modelType)
		}
	}
}

func TestUnsupportedKindsAreRefusedByName(t *testing.T) {
	for config, want := range map[string]string{
		`{"model_type": "glm4_moe"}`:                                       "a mixture of experts",
		`{"model_type": "deepseek_v3", "n_routed_experts": 256}`:           "a mixture of experts",
		`{"model_type": "bart", "is_encoder_decoder": true}`:               "the nearest choice is google/flan-t5",
		`{"model_type": "biogpt", "architectures": ["BioGptForCausalLM"]}`: "the nearest choice is a Qwen3",
		`{"model_type": "electra", "type_vocab_size": 2}`:                  "ModernBERT",
		`{"model_type": "llama", "quantization_config": {"bits": 4}}`:      "the original model with load_in_4bit",
		`{"type_vocab_size": 2}`:                                           "model_type is missing",
		`{"model_type": "granitemoehybrid", "layer_types": ["mamba"]}`:     "a Mamba model",
		`{"model_type": "falcon_h1"}`:                                      "a Mamba model",
		`{"model_type": "deberta-v2"}`:                                     "a DeBERTa",
	} {
		if err := CheckConfig([]byte(config)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error %v, want one with %q", config, err, want)
		}
	}
}

// changedCopy returns a copy of a model in testdata whose config.json has further keys.
func changedCopy(t *testing.T, name, keys string) string {
	dir := t.TempDir()
	check(t, os.CopyFS(dir, os.DirFS("testdata/"+name)))

	text, err := os.ReadFile(filepath.Join(dir, "config.json"))
	check(t, err)
	config := nn.FieldsOf(json.RawMessage(text))
	check(t, json.Unmarshal([]byte(keys), &config))
	check(t, os.WriteFile(filepath.Join(dir, "config.json"), config.JSON(), 0o644))
	return dir
}

func TestNoFamilyIgnoresUnknownKeysInSilence(t *testing.T) {
	for _, name := range []string{"t5", "llama", "families/models/modernbert-cls", "families/models/gemma3-wrapped"} {
		_, err := ReadTraits(changedCopy(t, name, `{"use_magic": false}`))
		if !errorMatches(err, "use_magic is false") {
			t.Errorf("%s: error %v, want one that names the key", name, err)
		}
	}

	for _, name := range []string{"gpt2", "bert-cls"} {
		traits, err := ReadTraits(changedCopy(t, name, `{"use_magic": false}`))
		if warning := traits.UnknownKeysWarning(); err != nil || !strings.Contains(warning, "use_magic is false") {
			t.Errorf("%s: warning %q, error %v; want a warning that names the key", name, warning, err)
		}
	}
}

func TestKeysOfTransformers5(t *testing.T) {
	const unscaled = `{"tie_word_embeddings": true, "scale_decoder_outputs": false}`
	for name, tied := range map[string]bool{"t5": true, "t5-v1_1": false} { // T5 1.1 has a separate head.
		if got, err := ReadTraits(changedCopy(t, name, unscaled)); err != nil || got.Tied != tied || got.HeadScale != 0 {
			t.Errorf("%s: %+v, %v; want no scale, and tied: %v", name, got.Tokens, err, tied)
		}
	}
	if got, err := ReadTraits(changedCopy(t, "qwen3", `{"is_causal": false}`)); err != nil || got.Causal {
		t.Errorf("is_causal false: causal %v, %v", got.Causal, err)
	}
}
