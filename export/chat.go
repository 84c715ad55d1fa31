package export

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"carillon/data/chat"
	"carillon/internal/bounded"
	"carillon/internal/hub"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model"
)

const (
	chatTemplateFile = "chat_template.jinja"
	generationFile   = "generation_config.json"
	endOfTextKey     = "eos_token_id" // in generation_config.json, or else in config.json
)

// writeChatTemplate writes the recipe's chat template, if it has one, so that other tools prompt the model as in training.
func writeChatTemplate(dir string, settings Settings) error {
	text, err := chat.TemplateText(settings.Input.ChatTemplate)
	if err != nil {
		return err
	}
	if text == "" {
		return nil
	}

	return os.WriteFile(filepath.Join(dir, chatTemplateFile), []byte(text), 0o644)
}

// readChatTemplate returns the chat template of the adapter in dir, or "" if it uses the base model's template.
func readChatTemplate(dir string) (string, error) {
	text, err := bounded.ReadFile(filepath.Join(dir, chatTemplateFile), bounded.Config)
	if errors.Is(err, os.ErrNotExist) {
		return "", nil
	}
	if strings.HasSuffix(string(text), ".jinja") {
		return "", fmt.Errorf("%s has the name of a file; expected the text of a template", chatTemplateFile)
	}
	return string(text), err
}

// withoutChatTemplate returns the part of an input format that is saved in carillon.json. The chat template has its
// own file, where transformers finds it.
func withoutChatTemplate(format job.InputFormat) job.InputFormat {
	format.ChatTemplate = ""
	return format
}

// GetsPromptTemplate reports whether a full model's chat template is made from the prompts of its training, which had no such
// template. Other programs would otherwise use that of the base model, or none.
func GetsPromptTemplate(task tasks.Task, format job.InputFormat) bool {
	return task.Output() == tasks.NextTokens && format.HasTextPrompts()
}

// writeModelTemplate writes chat_template.jinja for the full model in dir, which must already contain the tokenizer's
// files. The recipe's chat_template_kwargs become the template's defaults.
//
// A multimodal base model may keep its template in chat_template.json. That file is converted and removed: tokenizers
// and GGUF do not read it, and transformers' processors would prefer it to the template that was used in training.
func writeModelTemplate(dir string, settings Settings) error {
	processorFile := filepath.Join(dir, "chat_template.json")
	kwargs := settings.Input.ChatTemplateKwargs
	_, err := os.Stat(processorFile)
	hasProcessorFile := err == nil

	if GetsPromptTemplate(settings.TaskType, settings.Input) {
		tok, err := model.OpenTokenizer(dir)
		if err != nil {
			return err
		}
		settings.Input.ChatTemplate = chat.ForTextPrompts(settings.Input, tok)
	}

	if err := writeChatTemplate(dir, settings); err != nil {
		return err
	}
	if kwargs == "" && !hasProcessorFile {
		return nil
	}

	tok, err := model.OpenTokenizer(dir)
	if err != nil {
		return err
	}

	// If the template does not parse, write it unchanged. Training would have failed if it had used that template, so
	// there are no kwargs to preserve as defaults.
	text := tok.ChatTemplate()
	if t, err := chat.Open("", tok); err == nil {
		text = t.TextWithDefaults(kwargs)
	}

	err = os.WriteFile(filepath.Join(dir, chatTemplateFile), []byte(text), 0o644)
	return errors.Join(err, os.RemoveAll(processorFile))
}

// copyNamedTemplates copies the base model's additional chat templates, such as the one for tools. It copies none if
// the model was trained with another template, or on prompts without one.
func copyNamedTemplates(dir, baseDir string, settings Settings) error {
	if settings.Input.ChatTemplate != "" || GetsPromptTemplate(settings.TaskType, settings.Input) {
		return nil
	}

	from := filepath.Join(baseDir, hub.TemplatesDir)
	to := filepath.Join(dir, hub.TemplatesDir)
	entries, err := os.ReadDir(from)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	for _, e := range entries {
		if !isTemplateFile(e.Name()) {
			continue
		}

		text, err := bounded.ReadFile(filepath.Join(from, e.Name()), bounded.Config)
		if err != nil {
			return err
		}
		if err := os.MkdirAll(to, 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(to, e.Name()), text, 0o644); err != nil {
			return err
		}
	}
	return nil
}

func isTemplateFile(name string) bool { return filepath.Ext(name) == ".jinja" }

// writeStopTokens adds the end-of-turn token to the stop tokens of the language model in dir. Without it, transformers
// and vLLM keep generating after the assistant's reply, because a base model stops only at its end-of-text token.
func writeStopTokens(dir string) error {
	tok, err := model.OpenTokenizer(dir)
	if err != nil {
		return nil //nolint:nilerr // The base model may have no tokenizer.
	}
	if tok.ChatTemplate() == "" {
		return nil
	}

	turns, err := chat.Open("", tok)
	if err != nil {
		return nil //nolint:nilerr // The job cannot have used a template that fails to open, so there is no token to add.
	}

	config, err := readConfig(dir)
	if err != nil {
		return err
	}
	endOfTurn, ok := turns.EndOfTurn()
	if !ok {
		return nil
	}

	path := filepath.Join(dir, generationFile)
	generation := map[string]json.RawMessage{}
	var stops []int32

	text, err := bounded.ReadFile(path, bounded.Config)
	switch {
	case errors.Is(err, os.ErrNotExist):
		stops = parseTokenIDs(config[endOfTextKey])
	case err != nil:
		return err
	default:
		if err := json.Unmarshal(text, &generation); err != nil {
			return err
		}
		if generation == nil {
			return fmt.Errorf("%s is null; expected a JSON object", path)
		}
		stops = parseTokenIDs(generation[endOfTextKey])
	}
	if slices.Contains(stops, endOfTurn) {
		return nil
	}

	generation[endOfTextKey], _ = json.Marshal(append(stops, endOfTurn))
	return writeConfig(path, generation)
}

// parseTokenIDs decodes a value that is either a list of token IDs or a single one.
func parseTokenIDs(value json.RawMessage) []int32 {
	var ids []int32
	if json.Unmarshal(value, &ids) == nil {
		return ids
	}

	var one *int32
	if json.Unmarshal(value, &one) == nil && one != nil {
		return []int32{*one}
	}
	return ids
}
