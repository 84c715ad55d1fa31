package export

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
	"text/template"

	"carillon/data/chat"
	"carillon/internal/tokenizer"
	"carillon/job"
)

// Ollama runs a Modelfile's template with these fields, and llama.cpp adds the first token. The model must read what its
// own chat template writes.
func TestModelfile(t *testing.T) {
	type turn struct{ Role, Content string }
	for name, more := range map[string]string{"llama3": "", "qwen2": "{{ '<think></think>' if add_generation_prompt }}"} {
		dir := t.TempDir()
		if err := os.CopyFS(dir, os.DirFS("../internal/tokenizer/testdata/"+name)); err != nil {
			t.Fatal(err)
		}
		chatTemplate, err := os.ReadFile("../data/chat/templates/" + name + ".jinja")
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, "chat_template.jinja"), append(chatTemplate, more...), 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}

		tok, err := tokenizer.Open(dir, "")
		if err != nil {
			t.Fatal(err)
		}
		file, _, err := modelfileOf("m.gguf", tok, "")
		if err != nil {
			t.Fatal(err)
		}

		_, text, _ := strings.Cut(file, `TEMPLATE """`)
		text, _, _ = strings.Cut(text, `"""`)
		ollama, err := template.New("").Parse(text)
		if err != nil {
			t.Fatal(err)
		}

		own, err := chat.Open("", tok)
		if err != nil {
			t.Fatal(err)
		}

		for _, talk := range [][]turn{
			{{"user", "Q1"}}, {{"user", "Q1"}, {"assistant", "A1"}, {"user", "Q2"}},
			{{"system", "S"}, {"user", "Q1"}, {"assistant", "A1"}, {"user", "Q2"}},
		} {
			var got strings.Builder
			system := ""
			messages := []chat.Message{}
			for _, m := range talk {
				messages = append(messages, chat.Message{Role: m.Role, Content: m.Content})
				if m.Role == "system" {
					system = m.Content
				}
			}

			if err := ollama.Execute(&got, map[string]any{"System": system, "Messages": talk}); err != nil {
				t.Fatal(err)
			}
			ids, err := own.Prompt(chat.Conversation{Messages: messages})
			if want := strings.TrimPrefix(tok.Decode(ids), "<|begin_of_text|>"); err != nil || got.String() != want {
				t.Errorf("%s:\ngot  %q\nwant %q (%v)", name, got.String(), want, err)
			}
		}
	}
}

// A GGUF file is made from an export, so that must have the base's templates, unless the model has learned another one.
func TestExportsKeepNamedChatTemplates(t *testing.T) {
	base := t.TempDir()
	out := filepath.Join(t.TempDir(), "out")
	const named = "additional_chat_templates/tool_use.jinja"
	if err := os.CopyFS(base, fstest.MapFS{"config.json": {Data: []byte("{}")}, named: {Data: []byte("T")}}); err != nil {
		t.Fatal(err)
	}

	for _, tt := range []struct{ learned, want string }{{"", "T"}, {"chatml", ""}} { // The second export replaces the first.
		settings := Settings{Input: job.InputFormat{Formatting: job.Formatting{ChatTemplate: tt.learned}}}
		noWeights := func(dir string) error { return os.WriteFile(filepath.Join(dir, "model.safetensors"), nil, 0o644) }
		_, err := publishModel(out, base, []byte(`{"exported_by": "carillon"}`), settings, noWeights, nil)
		if text, _ := os.ReadFile(filepath.Join(out, named)); err != nil || string(text) != tt.want {
			t.Errorf("chat_template %q: %q, %v; want %q", tt.learned, text, err, tt.want)
		}
	}
}
