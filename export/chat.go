package export

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"carillon/data/chat"
	"carillon/internal/bounded"
	"carillon/internal/hub"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model"
)

const chatTemplateFile = "chat_template.jinja"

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
	// An adapter of Carillon may have a copy of the base model's tokenizer, but its own template is always in chatTemplateFile.
	if exists(dir, metadataFile) && !exists(dir, chatTemplateFile) {
		return "", nil
	}

	text, err := tokenizer.ReadChatTemplate(dir)
	if strings.HasSuffix(text, ".jinja") {
		return "", errors.New("its chat template is the name of a file; expected the text of a template")
	}
	return text, err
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
