package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"carillon/data"
	"carillon/data/tokenizer"
	"carillon/internal/durable"
	"carillon/internal/gguf"
	"carillon/model"
	"carillon/model/export"
)

// ggufFlag adds --gguf to a verb that makes a model.
func ggufFlag(cmd *cobra.Command, weights *string) {
	cmd.Flags().StringVar(weights, "gguf", "", "also write a file for llama.cpp and Ollama, with weights of this `type`: "+strings.Join(gguf.Types, " or "))
}

// checkGGUF refuses other types of weights.
func checkGGUF(cmd *cobra.Command, weights string) error {
	if weights != "" && !slices.Contains(gguf.Types, weights) {
		return usage(cmd, "--gguf %s: want %s", weights, strings.Join(gguf.Types, " or "))
	}
	return nil
}

// writeGGUF adds a GGUF file and Ollama's Modelfile to a model's directory.
func writeGGUF(cmd *cobra.Command, dir, weights string) error {
	if weights == "" {
		return nil
	}
	tok, err := model.OpenTokenizer(dir)
	if err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(dir, tokenizer.FileName)); errors.Is(err, fs.ErrNotExist) {
		if err := tok.Write(dir); err != nil { // the model has SentencePiece's file alone
			return err
		}
	}
	name := "model-" + weights + ".gguf"
	if err := gguf.Write(dir, filepath.Join(dir, name), weights); err != nil {
		return err
	}
	input, err := export.ReadInputFormat(dir)
	if err != nil {
		return err
	}
	modelfile, err := modelfileOf(name, tok, input.System)
	if err == nil {
		err = durable.WriteFile(filepath.Join(dir, "Modelfile"), []byte(modelfile), 0o644)
	}
	if err == nil {
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s\nuse it: llama-cli -m %[1]s, or ollama create NAME -f %s\n", filepath.Join(dir, name), filepath.Join(dir, "Modelfile"))
	}
	return err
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
	chat, err := data.OpenChat("", tok)
	if err != nil {
		return "", err
	}
	// What the template writes before a question depends on what is before it: nothing, a system message or an answer.
	const system, question, answer, next = "SYSTEMTEXT", "QUESTIONTEXT", "ANSWERTEXT", "NEXTTEXT"
	render := func(messages ...data.Message) (string, error) {
		ids, err := chat.Prompt(messages)
		return strings.TrimPrefix(tok.Decode(ids), tok.Decode(tok.AddSpecialTokens(nil, nil))), err // llama.cpp adds <s> itself
	}
	user := data.Message{Role: "user", Content: question}
	all, err := render(user, data.Message{Role: "assistant", Content: answer}, data.Message{Role: "user", Content: next})
	if err != nil {
		return "", err
	}
	first, rest, _ := strings.Cut(all, question)
	_, rest, _ = strings.Cut(rest, answer)
	later, after, ok := strings.Cut(rest, next)
	if !ok {
		return text, nil // the template changes the messages
	}
	before := "{{ if eq $i 0 }}" + first + "{{ else }}" + later + "{{ end }}"
	start := ""
	if with, err := render(data.Message{Role: "system", Content: system}, user); err == nil {
		head, rest, _ := strings.Cut(with, system)
		middle, _, _ := strings.Cut(rest, question)
		start = `{{ if eq .Role "system" }}` + head + "{{ .Content }}{{ end }}"
		before = "{{ if eq $i 0 }}" + first + "{{ else if and $.System (eq $i 1) }}" + middle + "{{ else }}" + later + "{{ end }}"
	}
	plain := "{{ range $i, $_ := .Messages }}" + start + `{{ if eq .Role "user" }}` + before + "{{ .Content }}" + after + `{{ else if eq .Role "assistant" }}{{ .Content }}{{ end }}{{ end }}`
	text += fmt.Sprintf("TEMPLATE \"\"\"%s\"\"\"\n", plain)
	if end, ok := chat.EndOfTurn(); ok {
		text += fmt.Sprintf("PARAMETER stop %q\n", tok.Token(end))
	}
	return text, nil
}
