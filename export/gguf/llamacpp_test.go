package gguf

import (
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"carillon/backend"
	"carillon/internal/floatbytes"
	"carillon/internal/testtool"
	"carillon/model"
)

// runLlamaCpp exports a model, and returns llama.cpp's tokens for a text and its logits after them.
func runLlamaCpp(t *testing.T, dir, text string) (tokens []int32, logits []float32) {
	t.Helper()
	completion := os.Getenv("CARILLON_LLAMA_CPP")
	if completion == "" {
		t.Skip("CARILLON_LLAMA_CPP is not set: see test/README.md")
	}

	path := filepath.Join(dir, "m.gguf")
	must(Write(dir, path, Options{Weights: "f16"}))
	out, err := testtool.Command(t, filepath.Join(filepath.Dir(completion), "llama-debug"),
		"-m", path, "-p", text, "-t", "1", "--flash-attn", "off", "--save-logits", "--logits-output-dir", dir).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return readNumbers[int32](dir, "llamacpp-m-tokens.bin"), readNumbers[float32](dir, "llamacpp-m.bin")
}

func readNumbers[T int32 | float32](dir, name string) []T {
	data := must(os.ReadFile(filepath.Join(dir, name)))
	all := make([]T, len(data)/4)
	copy(floatbytes.Of(all), data)
	return all
}

func TestLogitsOfLlamaCpp(t *testing.T) {
	const long = "The bells ring twelve times, and then once more."
	for _, tt := range []struct{ name, model, keys, text string }{
		{"llama", "llama", `{}`, long},
		{"llama3", "llama3", `{}`, long},
		{"llama with YaRN", "llama", `{"rope_scaling": {"type": "yarn", "factor": 4, "original_max_position_embeddings": 16}}`, long},
		{"ministral", "mistral", ministral, "A bell"},
		{"qwen2", "qwen2", `{"rope_scaling": {"type": "linear", "factor": 2}}`, long},
		{"qwen3 with YaRN", newer + "qwen3-yarn", `{}`, long},
		{"gemma3", newer + "gemma3", `{}`, long},
		{"gemma3 of transformers 4", newer + "gemma3", `{"rope_parameters": null, "layer_types": null, "sliding_window_pattern": 2,
			"rope_local_base_freq": 50, "rope_scaling": {"rope_type": "linear", "factor": 8}, "final_logit_softcapping": 2}`, long},
		{"gemma3 with a vision tower", newer + "gemma3-wrapped", `{}`, long},
		{"phi3", newer + "phi3", `{"rope_parameters": {"rope_type": "default", "rope_theta": 500}}`, long},
		// llama.cpp's context has at least 256 tokens, so that it would use long_factor with a shorter original one.
		{"phi3 with LongRoPE", newer + "phi3", `{"rope_parameters": null, "max_position_embeddings": 8192, "partial_rotary_factor": 0.5,
			"original_max_position_embeddings": 256,
			"rope_scaling": {"type": "longrope", "short_factor": [1, 1.5, 2, 3], "long_factor": [2, 4, 8, 16]}}`, long},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := makeModel(t, tt.model, "llama3", setKeys(tt.keys))
			tokens, got := runLlamaCpp(t, dir, tt.text)
			want := lastLogits(t, dir, tokens)

			worst := 0.0
			for i := range want {
				worst = max(worst, math.Abs(float64(got[i]-want[i]))/float64(slices.Max(want)-slices.Min(want)))
			}
			t.Logf("after %d tokens, the logits differ by %.1e of their range", len(tokens), worst)
			if !(worst < 3e-3) {
				t.Error("want only the rounding of float16")
			}
		})
	}
}

func lastLogits(t *testing.T, dir string, tokens []int32) (last []float32) {
	be := must(backend.Open(t.Context(), backend.Options{Name: "go"}))
	defer be.Close()
	m := must(model.Load(be, dir, model.Options{}))
	defer m.Close()
	s := must(m.NewSession(model.Settings{Method: "full"}))
	defer s.Close()

	must(0, s.EachLogits(append(tokens, 0), nil, func(position int, logits []float32) {
		if position == len(tokens)-1 {
			last = slices.Clone(logits)
		}
	}))
	if last == nil {
		t.Fatal("no logits")
	}
	return last
}

func TestLlamaCppStripsWhitespaceAsPhi3Does(t *testing.T) {
	const text = "<|user|>\na<|user|>\n b\nb"
	dir := makeModel(t, newer+"phi3", "llama3", nil)
	// llama-debug does not look for special tokens in a text.
	writeSentencePiece(dir, strings.ReplaceAll(phi3Tokens, `"special": true`, `"special": false`))
	got, _ := runLlamaCpp(t, dir, text)
	if want := must(model.OpenTokenizer(dir)).Encode(text, nil); !slices.Equal(got, want) {
		t.Errorf("got %v; want %v", got, want)
	}
}
