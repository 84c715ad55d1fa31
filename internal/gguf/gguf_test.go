package gguf

import (
	"bytes"
	"encoding/json"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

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

// The numbers are those of llama.cpp's Python package (testdata/blocks.py).
func TestBlocks(t *testing.T) {
	var all []struct {
		Type    string
		ID      kind
		Bytes   []byte
		Numbers []float32
	}
	fromJSON(t, "testdata/blocks.json", &all)
	if len(all) != len(blocks)-1 { // all but F32
		t.Errorf("%d types; want %d", len(all), len(blocks)-1)
	}
	for _, tt := range all {
		got := make([]float32, len(tt.Numbers))
		if err := read(tt.ID, got, tt.Bytes); err != nil || tt.ID.String() != tt.Type {
			t.Errorf("%s: %v", tt.Type, err)
		}
		for i, want := range tt.Numbers {
			if math.Abs(float64(got[i]-want)) > 1e-6*(1+math.Abs(float64(want))) {
				t.Errorf("%s: number %d is %v; want %v", tt.Type, i, got[i], want)
				break
			}
		}
	}
	var q8 struct {
		Numbers []float32
		Bytes   []byte
	}
	fromJSON(t, "testdata/q8.json", &q8)
	if got := appendQ8(nil, q8.Numbers); !bytes.Equal(got, q8.Bytes) {
		t.Errorf("Q8_0: got  %x\nwant %x", got, q8.Bytes)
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
	// The tiny models know 256 tokens: keep as many of the tokenizer.
	var f map[string]any
	fromJSON(t, filepath.Join("../tokenizer/testdata", tokenizer, "tokenizer.json"), &f)
	m := f["model"].(map[string]any)
	vocab := map[string]any{}
	for text, id := range m["vocab"].(map[string]any) {
		if id.(float64) < 254 {
			vocab[text] = id
		}
	}
	m["vocab"], m["merges"] = vocab, []string{}
	f["added_tokens"] = []object{{"id": 254, "content": "<s>", "special": true}, {"id": 255, "content": " </s>\n", "special": true}}
	f["post_processor"] = nil
	for name, value := range map[string]any{"config.json": config, "tokenizer.json": f, "tokenizer_config.json": object{"bos_token": "<s>", "eos_token": object{"content": " </s>\n"}, "chat_template": "\n{{ messages }} "}} {
		if err := writeJSON(dir, name, value); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// A model that becomes a GGUF file and comes back has the same configuration, tokens and weights. Tests with llama.cpp itself
// are in test/system.
func TestRoundTrip(t *testing.T) {
	llama3Scaling := func(c map[string]any) {
		c["rope_scaling"] = map[string]any{"rope_type": "llama3", "factor": 32, "low_freq_factor": 1, "high_freq_factor": 4, "original_max_position_embeddings": 8192}
		c["rope_theta"] = 500000
	}
	for _, tt := range []struct {
		name, model, tokenizer, weights string
		change                          func(map[string]any)
		within                          float64
	}{
		{"llama", "llama", "llama3", "f16", llama3Scaling, 1e-3}, {"mistral", "mistral", "qwen2", "f16", nil, 1e-3},
		{"qwen2", "qwen2", "qwen2", "q8_0", nil, 2e-2}, {"qwen3", "qwen3", "qwen2", "f16", nil, 1e-3},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := makeModel(t, tt.model, tt.tokenizer, tt.change)
			file, back := filepath.Join(t.TempDir(), "model.gguf"), filepath.Join(t.TempDir(), "back")
			if _, err := Write(dir, file, Options{Weights: tt.weights}); err != nil {
				t.Fatal(err)
			}
			note, err := Unpack(file, back)
			if err != nil || (note != "") != (tt.weights == "q8_0") {
				t.Fatalf("%q, %v", note, err)
			}
			compareWeights(t, dir, back, tt.within)
			var before, after map[string]any
			fromJSON(t, filepath.Join(dir, "config.json"), &before)
			fromJSON(t, filepath.Join(back, "config.json"), &after)
			for _, key := range []string{"hidden_size", "intermediate_size", "num_hidden_layers", "num_attention_heads", "num_key_value_heads", "rms_norm_eps", "vocab_size", "tie_word_embeddings", "rope_scaling"} {
				if want := before[key]; want != nil && !reflect.DeepEqual(after[key], want) {
					t.Errorf("%s is %v; want %v", key, after[key], want)
				}
			}
			var tokenizer struct {
				Added []struct{ Content string } `json:"added_tokens"`
			}
			fromJSON(t, filepath.Join(back, "tokenizer.json"), &tokenizer)
			if len(tokenizer.Added) != 2 || tokenizer.Added[1].Content != " </s>\n" {
				t.Errorf("added tokens %q", tokenizer.Added)
			}
			if text, err := os.ReadFile(filepath.Join(back, "chat_template.jinja")); err != nil || string(text) != "\n{{ messages }} " {
				t.Errorf("chat template %q, %v", text, err)
			}
		})
	}
}

func compareWeights(t *testing.T, dir, back string, within float64) {
	t.Helper()
	a, err := safetensors.OpenDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	b, err := safetensors.OpenDir(back)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	for _, info := range b.Tensors() {
		x, y := make([]float32, info.Size()), make([]float32, info.Size())
		if err := a.Float32(info.Name, x); err != nil {
			t.Fatal(err)
		}
		if err := b.Float32(info.Name, y); err != nil {
			t.Fatal(err)
		}
		largest := 0.0
		for i := range x {
			largest = max(largest, math.Abs(float64(x[i])))
		}
		for i := range x {
			if d := math.Abs(float64(x[i] - y[i])); d > within*largest {
				t.Errorf("%s: number %d is %v; want %v", info.Name, i, y[i], x[i])
				break
			}
		}
	}
	if len(b.Tensors()) < 10 {
		t.Errorf("%d tensors", len(b.Tensors()))
	}
}

func TestBrokenFiles(t *testing.T) {
	dir := makeModel(t, "qwen3", "qwen2", nil)
	path := filepath.Join(t.TempDir(), "model.gguf")
	if _, err := Write(dir, path, Options{Weights: "f16"}); err != nil {
		t.Fatal(err)
	}
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		name string
		data []byte
		want string
	}{
		{"another file", []byte("PK\x03\x04"), `starts with "PK\x03\x04"; expected GGUF`},
		{"cut in the head", whole[:2000], "broken, or cut short"},
		{"cut in the weights", whole[:len(whole)-100], "it is cut short: tensor"},
		{"another version", append([]byte("GGUF\x09"), whole[5:]...), "version 9 of the format"},
		{"another architecture", bytes.Replace(whole, []byte("qwen3"), []byte("bert3"), 1), `its architecture is "bert3"; expected llama (Mistral, too), qwen2 or qwen3`},
	} {
		if err := os.WriteFile(path, tt.data, 0o644); err != nil {
			t.Fatal(err)
		}
		out := filepath.Join(t.TempDir(), "out")
		if _, err := Unpack(path, out); err == nil || !strings.Contains(err.Error(), tt.want) || !strings.Contains(err.Error(), path) {
			t.Errorf("%s: error %v; want %q", tt.name, err, tt.want)
		}
		if left, _ := os.ReadDir(filepath.Dir(out)); len(left) > 0 {
			t.Errorf("%s: %v is left", tt.name, left)
		}
	}
	if _, err := Write(filepath.Join("../../model/testdata", "gpt2"), path, Options{Weights: "f16"}); err == nil || !strings.Contains(err.Error(), "of the families llama, mistral, qwen2 and qwen3, not gpt2") {
		t.Errorf("GPT-2: %v", err)
	}
}
