package export

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"carillon/internal/tokenizer/tokenizertest"
)

// A model that learned to end its answers with <|im_end|> stops there in other programs, too, and is decoded greedily.
func TestTheGenerationConfigOfAnExport(t *testing.T) {
	const end = "2002" // <|im_end|>
	for _, tt := range []struct{ name, config, generation, want string }{
		{"one in config.json", `{"eos_token_id":2000}`, "", `{"eos_token_id":[2000,` + end + `]}`},
		{
			"several in generation_config.json", `{"eos_token_id":2000}`, `{"eos_token_id":[2000,7],"top_k":5}`,
			`{"eos_token_id":[2000,7,` + end + `]}`,
		},
		{"none", `{"eos_token_id":null}`, `{"max_length":5}`, `{"eos_token_id":[` + end + `],"max_length":5}`},
		{
			"penalties in config.json", `{"eos_token_id":` + end + `,"pad_token_id":1,"no_repeat_ngram_size":3,"vocab_size":9}`, "",
			`{"eos_token_id":` + end + `,"pad_token_id":1}`,
		},
		{
			"sampling", `{}`, `{"eos_token_id":` + end + `,"do_sample":true,"temperature":0.7,"repetition_penalty":1.1}`,
			`{"eos_token_id":` + end + `}`,
		},
		{"it is there already", `{"eos_token_id":2000}`, `{"eos_token_id":` + end + `}`, `{"eos_token_id":` + end + `}`},
	} {
		dir := t.TempDir()
		if err := os.CopyFS(dir, os.DirFS("../internal/tokenizer/testdata/qwen2")); err != nil {
			t.Fatal(err)
		}

		files := map[string]string{
			"config.json": tt.config,
			chatTemplateFile: "{% for m in messages %}<|im_start|>{{ m.role }}\n{{ m.content }}<|im_end|>\n" +
				"{% endfor %}{% if add_generation_prompt %}<|im_start|>assistant\n{% endif %}",
		}
		if tt.generation != "" {
			files[generationFile] = tt.generation
		}
		for name, text := range files {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}

		if err := writeGeneration(dir); err != nil {
			t.Fatal(err)
		}

		text, err := os.ReadFile(filepath.Join(dir, generationFile))
		var got bytes.Buffer
		if err != nil || json.Compact(&got, text) != nil || got.String() != tt.want {
			t.Errorf("%s: %s, want %s (%v)", tt.name, text, tt.want, err)
		}
	}
}

// Llama 3.1 has no padding token, and several end-of-text tokens.
func TestThePadTokenIsOneToken(t *testing.T) {
	dir := t.TempDir()
	if err := tokenizertest.Write(dir, "", 258, "<a>", "<b>"); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "tokenizer_config.json"), []byte(`{"eos_token": "<b>"}`), 0o644); err != nil {
		t.Fatal(err)
	}

	config := map[string]json.RawMessage{"eos_token_id": json.RawMessage("[256, 257]")}
	setPadToken(config, dir)

	if got := string(config["pad_token_id"]); got != "257" {
		t.Errorf("pad_token_id is %s, want the tokenizer's end of text, 257", got)
	}
}
