package export

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"carillon/data/chat"
	"carillon/internal/durable"
	"carillon/internal/model/gguf"
	"carillon/internal/tokenizer"
	"carillon/job/tasks"
	"carillon/model"
)

// Modelfile is the name of Ollama's description of a model.
const Modelfile = "Modelfile"

// GGUF adds a file for llama.cpp and a Modelfile to the directory of a full model, and returns the first one's path.
// weights is one of gguf.Types. notes are those of gguf.Write.
func GGUF(dir, weights string) (path string, notes []string, err error) {
	tok, err := model.OpenTokenizer(dir)
	if err != nil {
		return "", nil, err
	}
	input, err := metadataIn(dir)
	if err != nil {
		return "", nil, err
	}
	if input.Task.Output() == tasks.Vector || input.Embeddings > 0 {
		return "", nil, fmt.Errorf("%s is an embedding model, whose pooling the file would lack; GGUF export supports text generation", dir)
	}
	if _, err := os.Stat(filepath.Join(dir, tokenizer.FileName)); errors.Is(err, fs.ErrNotExist) {
		if err := tok.Write(dir); err != nil { // the model has SentencePiece's file alone
			return "", nil, err
		}
	}
	path = filepath.Join(dir, "model-"+weights+".gguf")
	if notes, err = gguf.Write(dir, path, gguf.Options{Weights: weights, Chat: input.IsChat()}); err != nil {
		return "", nil, err
	}
	text, err := modelfileOf(filepath.Base(path), tok, input.System)
	if err != nil {
		return "", nil, err
	}
	return path, notes, durable.WriteFile(filepath.Join(dir, Modelfile), []byte(text), 0o644)
}

// modelfileOf returns Ollama's description of a model (https://docs.ollama.com/modelfile). Its template is the model's chat
// template for one question, which Ollama repeats for each turn.
func modelfileOf(file string, tok *tokenizer.Tokenizer, usualSystem string) (string, error) {
	text := "FROM ./" + file + "\n"
	if usualSystem != "" && !strings.Contains(usualSystem, `"""`) { // a Modelfile cannot quote that
		text += fmt.Sprintf("SYSTEM \"\"\"%s\"\"\"\n", usualSystem)
	}
	if tok.ChatTemplate() == "" {
		return text, nil
	}
	t, err := chat.Open("", tok)
	if err != nil {
		return "", err
	}
	// What the template writes before a question depends on what is before it: nothing, a system message or an answer.
	const system, question, answer, next = "SYSTEMTEXT", "QUESTIONTEXT", "ANSWERTEXT", "NEXTTEXT"
	render := func(messages ...chat.Message) (string, error) {
		ids, err := t.Prompt(chat.Conversation{Messages: messages})
		return strings.TrimPrefix(tok.Decode(ids), tok.Decode(tok.AddSpecialTokens(nil, nil))), err // llama.cpp adds <s> itself
	}
	user := chat.Message{Role: "user", Content: question}
	all, err := render(user, chat.Message{Role: "assistant", Content: answer}, chat.Message{Role: "user", Content: next})
	if err != nil {
		return "", err
	}
	first, rest, _ := strings.Cut(all, question)
	answered, rest, _ := strings.Cut(rest, answer)
	later, after, ok := strings.Cut(rest, next)
	if !ok {
		return text, nil // the template changes the messages
	}
	if !strings.HasPrefix(answered, after) { // only the last question gets the generation prompt
		after = "{{ if eq (len (slice $.Messages $i)) 1 }}" + after + "{{ else }}" + answered + "{{ end }}"
	}
	before := "{{ if eq $i 0 }}" + first + "{{ else }}" + later + "{{ end }}"
	start := ""
	if with, err := render(chat.Message{Role: "system", Content: system}, user); err == nil {
		head, rest, _ := strings.Cut(with, system)
		middle, _, _ := strings.Cut(rest, question)
		start = `{{ if eq .Role "system" }}` + head + "{{ .Content }}{{ end }}"
		before = "{{ if eq $i 0 }}" + first + "{{ else if and $.System (eq $i 1) }}" + middle + "{{ else }}" + later + "{{ end }}"
	}
	plain := "{{ range $i, $_ := .Messages }}" + start + `{{ if eq .Role "user" }}` + before + "{{ .Content }}" + after +
		`{{ else if eq .Role "assistant" }}{{ .Content }}{{ end }}{{ end }}`
	text += fmt.Sprintf("TEMPLATE \"\"\"%s\"\"\"\n", plain)
	if end, ok := t.EndOfTurn(); ok {
		text += fmt.Sprintf("PARAMETER stop %q\n", tok.Token(end))
	}
	return text, nil
}
