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
	if text == "" || err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, chatTemplateFile), []byte(text), 0o644)
}

// readChatTemplate returns the chat template of the adapter in dir, or "" if it uses that of its base model.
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

// withoutChatTemplate returns the part of a format that metadataFile holds. The template has its own file, where transformers finds it.
func withoutChatTemplate(format job.InputFormat) job.InputFormat {
	format.ChatTemplate = ""
	return format
}

// writeModelTemplate is writeChatTemplate for a model, whose tokenizer files are in dir. chat_template_kwargs become the
// template's defaults. A processor's chat_template.json is converted, because tokenizers and GGUF do not read it, and
// processors prefer it to the trained template.
func writeModelTemplate(dir string, settings Settings) error {
	processorFile := filepath.Join(dir, "chat_template.json")
	kwargs := settings.Input.ChatTemplateKwargs
	_, errProcessor := os.Stat(processorFile)
	if err := writeChatTemplate(dir, settings); err != nil || kwargs == "" && errProcessor != nil {
		return err
	}
	tok, err := model.OpenTokenizer(dir)
	if err != nil {
		return err
	}
	text := tok.ChatTemplate()
	if t, err := chat.Open("", tok); err == nil { // otherwise the job did not use it
		text = t.TextWithDefaults(kwargs)
	}
	return errors.Join(os.WriteFile(filepath.Join(dir, chatTemplateFile), []byte(text), 0o644), os.RemoveAll(processorFile))
}

// copyNamedTemplates copies the base's other chat templates, such as that for tools, unless the model has learned the recipe's.
func copyNamedTemplates(dir, baseDir string, settings Settings) error {
	from := filepath.Join(baseDir, hub.TemplatesDir)
	to := filepath.Join(dir, hub.TemplatesDir)
	entries, err := os.ReadDir(from)
	if settings.Input.ChatTemplate != "" || errors.Is(err, os.ErrNotExist) {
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

// writeStopTokens adds the end of an answer to the tokens at which a language model in dir stops. Otherwise
// transformers and vLLM keep generating after it, because a base model's end of text is another token.
func writeStopTokens(dir string) error {
	tok, err := model.OpenTokenizer(dir)
	if err != nil || tok.ChatTemplate() == "" {
		return nil // a base without a tokenizer, or without conversations
	}
	turns, err := chat.Open("", tok)
	if err != nil {
		return nil // the base's own template, which the job did not use
	}
	end, ok := turns.EndOfTurn()
	config, err := readConfig(dir)
	if err != nil || !ok {
		return err
	}
	path := filepath.Join(dir, generationFile)
	generation := map[string]json.RawMessage{}
	old := config[endOfTextKey]
	if text, err := bounded.ReadFile(path, bounded.Config); err == nil {
		if err := json.Unmarshal(text, &generation); err != nil {
			return err
		}
		old = generation[endOfTextKey]
	} else if !errors.Is(err, os.ErrNotExist) {
		return err
	}
	var stops []int32
	if json.Unmarshal(old, &stops) != nil {
		var one *int32
		if json.Unmarshal(old, &one) == nil && one != nil {
			stops = []int32{*one}
		}
	}
	if slices.Contains(stops, end) {
		return nil
	}
	generation[endOfTextKey], _ = json.Marshal(append(stops, end))
	return writeConfig(path, generation)
}
