package gguf

import (
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"carillon/internal/safetensors"
)

const (
	newer     = "families/models/"
	ministral = `{"model_type": "ministral", "architectures": ["MinistralForCausalLM"], "sliding_window": 8,
		"layer_types": ["full_attention", "sliding_attention"]}`
	phi3Tokens = `[{"id": 8, "content": "<|endoftext|>", "special": true},
		{"id": 9, "content": "<|user|>", "special": true, "rstrip": true}]`
)

// setKeys returns a change for makeModel that sets the keys of a JSON object.
func setKeys(keys string) func(map[string]any) {
	return func(config map[string]any) { must(0, json.Unmarshal([]byte(keys), &config)) }
}

// writeSentencePiece gives a model a tokenizer with 8 tokens and a JSON list of added ones.
func writeSentencePiece(dir, added string) {
	must(0, writeJSON(dir, "tokenizer_config.json", object{}))
	must(0, writeJSON(dir, "tokenizer.json", json.RawMessage(`{"added_tokens": `+added+`,
		"normalizer": {"type": "Sequence", "normalizers": [{"type": "Prepend", "prepend": "▁"},
			{"type": "Replace", "pattern": {"String": " "}, "content": "▁"}]},
		"model": {"type": "BPE", "byte_fallback": true, "unk_token": "<unk>", "merges": ["▁ ▁"],
			"vocab": {"<unk>": 0, "<s>": 1, "</s>": 2, "<0x0A>": 3, "▁": 4, "a": 5, "b": 6, "▁▁": 7}}}`)))
}

func exported(dir string) (f file, notes string) {
	path := filepath.Join(dir, "m.gguf")
	notes = strings.Join(must(Write(dir, path, Options{Weights: "f16"})), "\n")
	return open(path), notes
}

func TestSettingsReachTheFile(t *testing.T) {
	for _, tt := range []struct{ model, keys, values, tensor, note string }{
		{"mistral", ministral, "context_length=8", "blk.1.attn_q.weight", "one window of 8 tokens"},
		{newer + "qwen3-yarn", `{}`, "rope.scaling.type=yarn rope.scaling.original_context_length=32", "output.weight", ""},
		{newer + "phi3", `{}`, "context_length=32 rope.dimension_count=12", "rope_factors_short.weight", "original 32 tokens"},
		{
			newer + "gemma3-wrapped", `{}`,
			"attention.sliding_window=6 attention.sliding_window_pattern=3 " +
				"rope.freq_base=10000 rope.freq_base_swa=100 rope.scaling.factor=8",
			"blk.2.post_ffw_norm.weight", "without the vision tower",
		},
	} {
		f, notes := exported(makeModel(t, tt.model, "llama3", setKeys(tt.keys)))
		for pair := range strings.FieldsSeq(tt.values) {
			key, want, _ := strings.Cut(pair, "=")
			if got := f.values[f.values["general.architecture"].(string)+"."+key]; fmt.Sprint(got) != want {
				t.Errorf("%s: %s is %v; want %s", tt.model, key, got, want)
			}
		}
		if _, ok := f.tensors[tt.tensor]; !ok || !strings.Contains(notes, tt.note) {
			t.Errorf("%s: has %s: %t; notes %q, want %q", tt.model, tt.tensor, ok, notes, tt.note)
		}
	}
}

func TestGemmaNormsHoldTheirWholeGain(t *testing.T) {
	dir := makeModel(t, newer+"gemma3", "llama3", nil)
	f, _ := exported(dir)
	weights := must(safetensors.OpenDir(dir))
	defer weights.Close()

	for _, tt := range []struct {
		name, from string
		scale      float64
	}{
		{"output_norm", "model.norm", 1},
		{"blk.1.ffn_norm", "model.layers.1.pre_feedforward_layernorm", 1},
		{"blk.1.attn_q_norm", "model.layers.1.self_attn.q_norm", math.Sqrt(16.0 / 24)}, // head_dim / query_pre_attn_scalar
	} {
		got := f.tensors[tt.name+".weight"].Data
		w := make([]float32, len(got))
		must(0, weights.Float32(tt.from+".weight", w))
		if want := (1 + float64(w[0])) * tt.scale; math.Abs(float64(got[0])-want) > 1e-6 {
			t.Errorf("%s starts with %v; want %v", tt.name, got[0], want)
		}
	}
}

func TestWhatLlamaCppWouldIgnoreIsRefused(t *testing.T) {
	for _, tt := range []struct{ model, keys, want string }{
		{"llama", `{"is_causal": false}`, "is_causal"},
		{"llama", `{"hidden_act": "relu"}`, "hidden_act"},
		{"qwen3", `{"attention_bias": true}`, "attention_bias"},
		{"qwen3", `{"rope_scaling": {"type": "yarn", "factor": 4, "attention_factor": 2}}`, "attention_factor"},
		{"qwen3", `{"rope_scaling": {"type": "llama3", "factor": 4, "low_freq_factor": 1, "high_freq_factor": 4}}`, "rope_type"},
		{"mistral", `{"rope_parameters": {"full_attention": {}, "sliding_attention": {"rope_theta": 7}}, ` + ministral[1:], "differs"},
		{newer + "gemma3", `{"layer_types": null}`, "expected full_attention"},
		{newer + "embeddinggemma", `{}`, "bidirectional"},
		{newer + "gemma3", `{"layer_types": ["sliding_attention", "full_attention", "full_attention"]}`, "layer_types"},
		{newer + "gemma3", `{"rope_parameters": {"full_attention": {}, "sliding_attention": {"type": "linear", "factor": 2}}}`, "scales"},
	} {
		err := Check(makeModel(t, tt.model, "llama3", setKeys(tt.keys)))
		if _, reason, _ := strings.Cut(fmt.Sprint(err), "cannot be exported"); !strings.Contains(reason, tt.want) {
			t.Errorf("%s with %s: %v; want %q", tt.model, tt.keys, err, tt.want)
		}
	}
}

func TestOtherFamiliesAreRefused(t *testing.T) {
	const others = "gemma2 gemma4 granite granite4 lfm2 ministral3 mistral3-wrapped modernbert-cls olmo3 qwen3_5 smollm3"
	for name := range strings.FieldsSeq(others) {
		err := Check("../../model/testdata/" + newer + name)
		if err == nil || !strings.Contains(err.Error(), "does not support model_type") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestAddedTokens(t *testing.T) {
	for _, tt := range []struct {
		added, name string
		noted       bool
	}{
		{phi3Tokens, "phi 3 (Phi-3)", false},
		{`[{"id": 8, "content": "<|user|>", "special": true, "rstrip": true}]`, "phi 3", true},
		{`[{"id": 7, "content": "▁▁"}, {"id": 256, "content": "<image_soft_token>", "special": true}]`, "phi 3", true},
	} {
		dir := filepath.Join(t.TempDir(), "phi3")
		must(0, os.Rename(makeModel(t, "llama", "llama3", nil), dir))
		writeSentencePiece(dir, tt.added)

		f, notes := exported(dir)
		name := f.values["general.name"]
		spaces := f.values["tokenizer.ggml.token_type"].([]any)[7]
		if name != tt.name || spaces != float64(normalToken) || (notes != "") != tt.noted {
			t.Errorf("%+v: name %q, type of spaces %v, notes %q", tt, name, spaces, notes)
		}
	}
}
