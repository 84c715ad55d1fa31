package export

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"carillon/data/chat"
	"carillon/export/gguf"
	"carillon/internal/durable"
	"carillon/internal/tokenizer"
	"carillon/job/tasks"
	"carillon/model"
)

// Modelfile is the name of Ollama's description of a model.
const Modelfile = "Modelfile"

// withGGUF returns a function that adds the GGUF file, in the type of out.Precision, to the unfinished export for the directory dir.
func (out *Scaled) withGGUF(dir string) func(tmp string) error {
	return func(tmp string) error {
		path, notes, err := addGGUF(tmp, out.Precision.Dtype)
		if err != nil {
			return fmt.Errorf("convert to GGUF: %w", err)
		}

		out.GGUF = filepath.Join(dir, filepath.Base(path))
		out.GGUFNotes = notes
		return nil
	}
}

// addGGUF adds a GGUF file for llama.cpp and a Modelfile for Ollama to the directory of a full model. weightType is one
// of gguf.Types. It returns the path of the GGUF file, and notes for the user about the conversion.
func addGGUF(dir, weightType string) (path string, notes []string, err error) {
	tok, err := model.OpenTokenizer(dir)
	if err != nil {
		return "", nil, err
	}
	input, err := metadataIn(dir)
	if err != nil {
		return "", nil, err
	}
	if input.Task.Output() == tasks.Vector || input.Embeddings > 0 {
		return "", nil, errors.New("this is an embedding model, whose pooling the file would lack; GGUF export supports text generation")
	}

	// gguf.Write needs tokenizer.json, which a model with only a SentencePiece file lacks.
	if _, err := os.Stat(filepath.Join(dir, tokenizer.FileName)); errors.Is(err, fs.ErrNotExist) {
		if err := tok.Write(dir); err != nil {
			return "", nil, err
		}
	}

	path = filepath.Join(dir, "model-"+weightType+".gguf")
	options := gguf.Options{Weights: weightType, Chat: input.IsChat() || input.HasTextPrompts()}
	if notes, err = gguf.Write(dir, path, options); err != nil {
		return "", nil, err
	}

	text, omitted, err := modelfileOf(filepath.Base(path), tok, input.System)
	if err != nil {
		return "", nil, err
	}
	err = durable.WriteFile(filepath.Join(dir, Modelfile), []byte(text), 0o644)
	return path, append(notes, omitted...), err
}

// modelfileOf returns the Modelfile (https://docs.ollama.com/modelfile) for a GGUF file: its decoding, default system message,
// chat template and stop token. The notes say which of these it cannot hold.
func modelfileOf(file string, tok *tokenizer.Tokenizer, systemMessage string) (text string, notes []string, _ error) {
	// By default, Ollama samples, and penalizes repeated tokens even at temperature 0.
	text = "FROM ./" + file + "\nPARAMETER temperature 0\nPARAMETER repeat_penalty 1\n"
	if strings.Contains(systemMessage, `"""`) {
		notes = append(notes, "a Modelfile cannot hold a system message with triple quotes: send it with each request to Ollama")
	} else if systemMessage != "" {
		text += fmt.Sprintf("SYSTEM \"\"\"%s\"\"\"\n", systemMessage)
	}
	if tok.ChatTemplate() == "" {
		return text, notes, nil
	}

	t, err := chat.Open("", tok)
	if err != nil {
		return "", nil, err
	}

	template, err := ollamaTemplate(t, tok)
	if err != nil {
		return "", nil, err
	}
	if template == "" {
		return text, append(notes, "the chat template cannot be translated for Ollama: add a TEMPLATE to the Modelfile"), nil
	}

	if readsTools.MatchString(tok.ChatTemplate()) {
		notes = append(notes, "the Modelfile's template has no tools, so Ollama refuses requests with them; "+
			"llama.cpp's server can use the whole chat template")
	}

	text += fmt.Sprintf("TEMPLATE \"\"\"%s\"\"\"\n", template)
	if endOfTurn, ok := t.EndOfTurn(); ok {
		text += fmt.Sprintf("PARAMETER stop %q\n", tok.Token(endOfTurn))
	}
	return text, notes, nil
}

// readsTools matches a Jinja statement or expression with the variable tools.
var readsTools = regexp.MustCompile(`\{[{%][^}]*\btools\b`)

// escapeMarkup protects the characters that could begin an action of a Go template, or end its string in a Modelfile.
var escapeMarkup = strings.NewReplacer("{", `{{ "{" }}`, `"""`, `{{ "\x22\x22\x22" }}`)

// ollamaTemplate translates a Jinja chat template to Ollama's Go template. It renders a conversation of placeholders,
// and extracts the markup between them. It returns "" for a template that alters the text of the messages.
func ollamaTemplate(t *chat.Template, tok *tokenizer.Tokenizer) (string, error) {
	const (
		system   = "SYSTEMTEXT"
		question = "QUESTIONTEXT"
		answer   = "ANSWERTEXT"
		next     = "NEXTTEXT"
	)
	render := func(messages ...chat.Message) (string, error) {
		ids, err := t.Prompt(chat.Conversation{Messages: messages})
		bos := tok.Decode(tok.AddSpecialTokens(nil, nil)) // Strip the start token, which llama.cpp adds itself.
		return escapeMarkup.Replace(strings.TrimPrefix(tok.Decode(ids), bos)), err
	}

	user := chat.Message{Role: "user", Content: question}
	all, err := render(user, chat.Message{Role: "assistant", Content: answer}, chat.Message{Role: "user", Content: next})
	if err != nil {
		return "", err
	}

	opening, rest, _ := strings.Cut(all, question)
	beforeAnswer, rest, _ := strings.Cut(rest, answer)
	afterAnswer, userSuffix, ok := strings.Cut(rest, next)
	if !ok {
		return "", nil
	}

	// userSuffix is the markup after the last user message, including the generation prompt. Some templates write
	// different markup after earlier user messages. The Go template must then test whether a message is the last.
	if !strings.HasPrefix(beforeAnswer, userSuffix) {
		userSuffix = "{{ if eq (len (slice $.Messages $i)) 1 }}" + userSuffix + "{{ else }}" + beforeAnswer + "{{ end }}"
	}

	// The markup before a user message depends on what precedes it: nothing, a system message or the assistant's
	// reply. A template without support for system messages fails to render one, and that case is then left out.
	userPrefix := "{{ if eq $i 0 }}" + opening
	systemTurn := ""
	if withSystem, err := render(chat.Message{Role: "system", Content: system}, user); err == nil {
		beforeSystem, rest, _ := strings.Cut(withSystem, system)
		afterSystem, _, _ := strings.Cut(rest, question)
		systemTurn = `{{ if eq .Role "system" }}` + beforeSystem + "{{ .Content }}{{ end }}"
		userPrefix += "{{ else if and $.System (eq $i 1) }}" + afterSystem
	}
	userPrefix += "{{ else }}" + afterAnswer + "{{ end }}"

	template := "{{ range $i, $_ := .Messages }}" + systemTurn +
		`{{ if eq .Role "user" }}` + userPrefix + "{{ .Content }}" + userSuffix +
		`{{ else if eq .Role "assistant" }}{{ .Content }}{{ end }}{{ end }}`
	return template, nil
}
