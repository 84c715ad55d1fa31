package gguf

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/internal/hub"
	"carillon/internal/safetensors"
)

func fromJSON(t testing.TB, path string, into any) {
	t.Helper()
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, into)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func writeJSON(dir, name string, value any) error {
	return os.WriteFile(filepath.Join(dir, name), must(json.Marshal(value)), 0o644)
}

// The bytes are those of llama.cpp's Python package (testdata/q8.py).
func TestQuantization(t *testing.T) {
	var q8 struct {
		Numbers []float32
		Bytes   []byte
	}
	fromJSON(t, "testdata/q8.json", &q8)
	if got := appendQ8(nil, q8.Numbers); !bytes.Equal(got, q8.Bytes) {
		t.Errorf("Q8_0: got  %x\nwant %x", got, q8.Bytes)
	}
}

func TestRoundGivesTheValuesOfTheFile(t *testing.T) {
	for name, w := range weightTypes {
		x := make([]float32, 64)
		for i := range x {
			x[i] = float32(i-20) / 7
		}

		want := make([]float32, len(x))
		decode(want, w.matrices, bytes.NewReader(must(encode(w.matrices, x))))
		Round(name, []int{2, 32}, x)
		if !slices.Equal(x, want) {
			t.Errorf("%s: %v, want %v", name, x, want)
		}
	}
}

// makeModel copies a tiny model and a tokenizer that has fewer tokens than it.
func makeModel(t *testing.T, model, tokenizer string, change func(config map[string]any)) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(filepath.Join("../../model/testdata", model))); err != nil {
		t.Fatal(err)
	}

	var config map[string]any
	fromJSON(t, filepath.Join(dir, "config.json"), &config)
	if change != nil {
		change(config)
	}

	// The tiny models have 256 tokens, so the tokenizer is cut down to that size.
	var f map[string]any
	fromJSON(t, filepath.Join("../../internal/tokenizer/testdata", tokenizer, "tokenizer.json"), &f)
	m := f["model"].(map[string]any)
	vocab := map[string]any{}
	for text, id := range m["vocab"].(map[string]any) {
		if id.(float64) < 254 {
			vocab[text] = id
		}
	}
	m["vocab"] = vocab
	m["merges"] = []string{}
	f["added_tokens"] = []object{{"id": 254, "content": "<s>", "special": true}, {"id": 255, "content": " </s>\n", "special": true}}
	f["post_processor"] = nil

	for name, value := range map[string]any{
		"config.json": config, "tokenizer.json": f,
		"tokenizer_config.json": object{
			"bos_token": "<s>", "eos_token": object{"content": " </s>\n"}, "chat_template": "\n{{ messages }} ",
		},
	} {
		if err := writeJSON(dir, name, value); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// A GGUF file has the model's configuration, tokens and weights. Tests with llama.cpp itself
// are in llamacpp_test.go and test/system.
func TestWrite(t *testing.T) {
	llama3Scaling := func(c map[string]any) {
		c["rope_scaling"] = map[string]any{
			"rope_type": "llama3", "factor": 32, "low_freq_factor": 1, "high_freq_factor": 4, "original_max_position_embeddings": 8192,
		}
		c["rope_theta"] = 500000
	}

	for _, tt := range []struct {
		name, model, tokenizer, weights string
		change                          func(map[string]any)
		within                          float64
	}{
		{"llama", "llama", "llama3", "f16", llama3Scaling, 1e-3}, {"mistral", "mistral", "qwen2", "f16", nil, 1e-3},
		{"qwen2", "qwen2", "qwen2", "q8_0", nil, 2e-2}, {"qwen3", "qwen3", "qwen2", "f16", nil, 1e-3},
		{"llama f32", "llama", "llama3", "f32", nil, 1e-7},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := makeModel(t, tt.model, tt.tokenizer, tt.change)
			path := filepath.Join(t.TempDir(), "model.gguf")
			must(Write(dir, path, Options{Weights: tt.weights}))

			f := open(path)
			arch := strings.Replace(tt.model, "mistral", "llama", 1)
			if f.values["general.architecture"] != arch {
				t.Fatalf("architecture %v", f.values["general.architecture"])
			}

			var config map[string]any
			fromJSON(t, filepath.Join(dir, "config.json"), &config)
			for key, name := range map[string]string{
				"embedding_length": "hidden_size", "feed_forward_length": "intermediate_size", "block_count": "num_hidden_layers",
				"attention.head_count": "num_attention_heads", "attention.head_count_kv": "num_key_value_heads",
				"attention.layer_norm_rms_epsilon": "rms_norm_eps", "vocab_size": "vocab_size",
			} {
				if got, want := f.values[arch+"."+key], float64(float32(config[name].(float64))); got != want {
					t.Errorf("%s is %v; want %v", key, got, want)
				}
			}

			compareWeights(t, dir, f, tt.within)
			if _, scaled := f.tensors[ropeFactors]; scaled != (tt.change != nil) {
				t.Errorf("the file has %s: %t", ropeFactors, scaled)
			}

			tokens := f.values["tokenizer.ggml.tokens"].([]any)
			if tokens[255] != " </s>\n" || f.values["tokenizer.ggml.eos_token_id"] != 255.0 {
				t.Errorf("added tokens %q", tokens[254:])
			}
			if text := f.values[templateKey]; text != "\n{{ messages }} " {
				t.Errorf("chat template %q", text)
			}
		})
	}
}

const ropeFactors = "rope_freqs.weight"

var llamaNames = strings.NewReplacer("model.embed_tokens", "token_embd", "model.norm", "output_norm", "lm_head", "output",
	"model.layers", "blk", "input_layernorm", "attn_norm", "post_attention_layernorm", "ffn_norm", "self_attn.o_proj", "attn_output",
	"self_attn.", "attn_", "mlp.", "ffn_", "_proj", "")

func compareWeights(t *testing.T, dir string, f file, within float64) {
	t.Helper()
	weights := must(safetensors.OpenDir(dir))
	defer weights.Close()

	for _, info := range weights.Tensors() {
		want := make([]float32, info.Size())
		got := f.tensors[llamaNames.Replace(info.Name)]
		must(0, weights.Float32(info.Name, want))
		if !slices.Equal(got.Shape, info.Shape) {
			t.Fatalf("%s has shape %v; want %v", info.Name, got.Shape, info.Shape)
		}
		if f.values["general.architecture"] == "llama" && (strings.Contains(info.Name, "q_proj") || strings.Contains(info.Name, "k_proj")) {
			want = swapHalves(want, info.Shape[0], info.Shape[0]/int(f.values["llama.attention.key_length"].(float64)))
		}

		largest := float64(max(slices.Max(want), -slices.Min(want)))
		for i := range want {
			if math.Abs(float64(want[i]-got.Data[i])) > within*largest {
				t.Errorf("%s: number %d is %v; want %v", info.Name, i, got.Data[i], want[i])
				break
			}
		}
	}
}

func TestHalvesOfAHeadBecomePairs(t *testing.T) {
	got := swapHalves([]float32{0, 1, 2, 3, 4, 5, 10, 11, 12, 13, 14, 15}, 12, 2)
	if want := []float32{0, 3, 1, 4, 2, 5, 10, 13, 11, 14, 12, 15}; !slices.Equal(got, want) {
		t.Errorf("got %v; want %v", got, want)
	}
}

// transformers 5 combines rope_theta and rope_scaling in rope_parameters.
func TestRopeParameters(t *testing.T) {
	dir := makeModel(t, "llama", "llama3", func(c map[string]any) {
		delete(c, "rope_theta")
		c["rope_parameters"] = map[string]any{
			"rope_type": "llama3", "rope_theta": 500000.0, "factor": 32, "low_freq_factor": 1, "high_freq_factor": 4,
			"original_max_position_embeddings": 8192,
		}
	})

	path := filepath.Join(t.TempDir(), "model.gguf")
	if _, err := Write(dir, path, Options{Weights: "f16"}); err != nil {
		t.Fatal(err)
	}
	f := open(path)
	if _, ok := f.tensors[ropeFactors]; !ok || f.values["llama.rope.freq_base"] != 500000.0 {
		t.Errorf("factors %t, base %v", ok, f.values["llama.rope.freq_base"])
	}
}

func TestHostileConfigurationsAreNotWritten(t *testing.T) {
	for _, tt := range []struct {
		key   string
		value int
		want  string
	}{
		{"num_attention_heads", 0, "num_attention_heads is 0"},
		{"num_key_value_heads", 1 << 20, "num_key_value_heads is 1048576"},
		{"vocab_size", -1, "vocab_size is -1"},
		{"vocab_size", 1 << 50, "vocab_size is"},
		{"max_position_embeddings", 1 << 32, "max_position_embeddings is"},
	} {
		dir := makeModel(t, "llama", "llama3", func(c map[string]any) { c[tt.key] = tt.value })
		_, err := Write(dir, filepath.Join(t.TempDir(), "model.gguf"), Options{Weights: "f16"})
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s %d: error %v; want %q", tt.key, tt.value, err, tt.want)
		}
	}
}

// Each form in which transformers keeps chat templates reaches the file.
func TestEveryFormOfChatTemplate(t *testing.T) {
	list := []namedTemplate{{"tool use", "T"}, {"default", "D"}}
	for name, tt := range map[string]struct {
		inConfig any
		files    map[string]string
		want     string
	}{
		"none":                 {nil, nil, "map[]"},
		"a text":               {"D", nil, "map[default:D]"},
		"a list":               {list, nil, "map[default:D tool_use:T]"},
		"a list, no default":   {list[:1], nil, "map[tool_use:T]"},
		"a file replaces them": {list, map[string]string{templateFile: "F"}, "map[default:F]"},
		"template files":       {nil, map[string]string{templateFile: "F", hub.TemplatesDir + "/rag.jinja": "R"}, "map[default:F rag:R]"},
	} {
		dir := makeModel(t, "qwen3", "qwen2", nil)
		path := filepath.Join(t.TempDir(), "m.gguf")
		must(0, writeJSON(dir, "tokenizer_config.json", object{"chat_template": tt.inConfig}))
		for file, text := range tt.files {
			must(0, os.MkdirAll(filepath.Dir(filepath.Join(dir, file)), 0o755))
			must(0, os.WriteFile(filepath.Join(dir, file), []byte(text), 0o644))
		}

		must(Write(dir, path, Options{Weights: "f16"}))
		if got := fmt.Sprint(templatesIn(path)); got != tt.want {
			t.Errorf("%s: the file has %s; want %s", name, got, tt.want)
		}
	}
}

// templatesIn returns the chat templates that a file lists.
func templatesIn(path string) map[string]any {
	f := open(path)
	all := map[string]any{}
	if text, ok := f.values["tokenizer.chat_template"]; ok {
		all["default"] = text
	}
	names, _ := f.values["tokenizer.chat_templates"].([]any)
	for _, name := range names {
		all[name.(string)] = f.values["tokenizer.chat_template."+name.(string)]
	}
	return all
}

// llama.cpp adds a space after every special token, or never.
func TestSpaceBeforeTheFirstWordOnly(t *testing.T) {
	for _, tt := range []struct {
		scheme             string
		chat, space, noted bool
	}{{"always", true, true, false}, {"never", false, false, false}, {"first", false, true, true}, {"first", true, false, true}} {
		dir := makeModel(t, "llama", "llama3", nil)
		path := filepath.Join(t.TempDir(), "m.gguf")
		must(0, writeJSON(dir, "tokenizer.json", object{
			"pre_tokenizer": object{"type": "Metaspace", "prepend_scheme": tt.scheme},
			"model":         object{"type": "BPE", "byte_fallback": true},
		}))

		note := must(Write(dir, path, Options{Weights: "f16", Chat: tt.chat}))
		f := open(path)
		if space := f.values["tokenizer.ggml.add_space_prefix"]; space != tt.space || (note != nil) != tt.noted {
			t.Errorf("%+v: space %v, note %q", tt, space, note)
		}
	}
}
