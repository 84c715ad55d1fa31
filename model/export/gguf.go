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

// GGUF adds a GGUF file for llama.cpp and a Modelfile for Ollama to the directory of a full model. weights is one of
// gguf.Types. It returns the path of the GGUF file, and the notes of gguf.Write.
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

	// gguf.Write needs tokenizer.json, which a model with only a SentencePiece file lacks.
	if _, err := os.Stat(filepath.Join(dir, tokenizer.FileName)); errors.Is(err, fs.ErrNotExist) {
		if err := tok.Write(dir); err != nil {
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
	if usualSystem != "" && !strings.Contains(usualSystem, `"""`) { // A Modelfile cannot escape triple quotes.
		text += fmt.Sprintf("SYSTEM \"\"\"%s\"\"\"\n", usualSystem)
	}
	if tok.ChatTemplate() == "" {
		return text, nil
	}

	t, err := chat.Open("", tok)
	if err != nil {
		return "", err
	}

	// Render a conversation of placeholders, and cut out the text between them. The text before a question depends on
	// what precedes it: nothing, a system message or an answer.
	const (
		system   = "SYSTEMTEXT"
		question = "QUESTIONTEXT"
		answer   = "ANSWERTEXT"
		next     = "NEXTTEXT"
	)
	render := func(messages ...chat.Message) (string, error) {
		ids, err := t.Prompt(chat.Conversation{Messages: messages})
		bos := tok.Decode(tok.AddSpecialTokens(nil, nil)) // llama.cpp adds <s> itself.
		return strings.TrimPrefix(tok.Decode(ids), bos), err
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
		return text, nil // The template alters the messages, so it cannot be translated.
	}

	// Some templates add the generation prompt only to the last question.
	if !strings.HasPrefix(answered, after) {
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
