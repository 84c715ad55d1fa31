package tokenizer

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// copyTokenizer copies a tokenizer of testdata and changes keys of its tokenizer.json.
func copyTokenizer(t *testing.T, name string, change map[string]any) (dir string) {
	t.Helper()
	dir = t.TempDir()
	data, err := os.ReadFile(filepath.Join("testdata", name, FileName))
	if err != nil {
		t.Fatal(err)
	}

	var keys map[string]any
	if err := json.Unmarshal(data, &keys); err != nil {
		t.Fatal(err)
	}
	maps.Copy(keys, change)

	writeJSON(t, filepath.Join(dir, FileName), keys)
	return dir
}

func writeJSON(t *testing.T, path string, value any) {
	t.Helper()
	data, err := json.Marshal(value)
	if err == nil {
		err = os.WriteFile(path, data, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// Older versions of transformers write added tokens to a file of their own. The ids are those of transformers 4.57.
func TestAddedTokensFile(t *testing.T) {
	for _, tt := range []struct {
		name  string
		files map[string]any
		text  string
		want  []int32
	}{
		{
			"added_tokens.json", map[string]any{"added_tokens.json": map[string]int{"<sep>": 2005, "<answer>": 2006}},
			"Red<sep>blue<answer>", []int32{49, 275, 2005, 65, 75, 550, 2006},
		},
		{"the newer file has priority", map[string]any{
			"added_tokens.json":     map[string]int{"<sep>": 2005},
			"tokenizer_config.json": map[string]any{"added_tokens_decoder": map[string]any{"2005": map[string]any{"content": "<answer>"}}},
		}, "Red<answer>", []int32{49, 275, 2005}},
	} {
		dir := copyTokenizer(t, "qwen2", nil)
		for name, value := range tt.files {
			writeJSON(t, filepath.Join(dir, name), value)
		}

		tok, err := Open(dir, "")
		if err != nil {
			t.Fatal(err)
		}
		if got := tok.Encode(tt.text, nil); !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %v, want %v", tt.name, got, tt.want)
		}
	}
}

// After Fuse, steps must see the whole text. The first decoder is the one that transformers writes for Llama models
// from GGUF files; the texts are those of tokenizers 0.22.
func TestDecodersAfterFuse(t *testing.T) {
	type step = map[string]any
	fallback := step{"type": "ByteFallback"}
	fuse := step{"type": "Fuse"}
	replace := func(from, to string) step {
		return step{"type": "Replace", "pattern": map[string]string{"String": from}, "content": to}
	}
	level := step{"type": "ByteLevel", "add_prefix_space": true, "trim_offsets": true, "use_regex": true}

	for _, tt := range []struct {
		name  string
		steps []step
		want  string
	}{
		{"from a GGUF file", []step{fallback, fuse, replace("▁", " "), level}, "Red blue café"},
		{"a text over several tokens", []step{fuse, replace("dĠb", "-"), level}, "Re-lue café"},
		{"after ByteLevel", []step{level, replace("d b", "-")}, "Re-lue café"},
	} {
		dir := copyTokenizer(t, "qwen2", map[string]any{"decoder": step{"type": "Sequence", "decoders": tt.steps}})
		tok, err := Open(dir, "")
		if err != nil {
			t.Fatal(err)
		}
		if got := tok.Decode(tok.Encode("Red blue café", nil)); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}
