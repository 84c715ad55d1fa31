package gguf

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"carillon/internal/bounded"
	"carillon/internal/hub"
)

const (
	templateFile    = "chat_template.jinja"
	templateKey     = "tokenizer.chat_template" // GGUF metadata key of the default template; other keys end in ".NAME"
	defaultTemplate = "default"
)

// namedTemplate is an item of the list form of chat_template in tokenizer_config.json.
type namedTemplate struct {
	Name     string `json:"name"`
	Template string `json:"template"`
}

// readTemplates returns a directory's chat templates by name. inConfig is the value of chat_template in
// tokenizer_config.json. As in transformers, it is ignored if the directory contains template files.
func readTemplates(dir string, inConfig json.RawMessage) (map[string]string, error) {
	all, err := readTemplateFiles(dir)
	if err != nil {
		return nil, err
	}
	if len(all) > 0 || len(inConfig) == 0 {
		return all, nil
	}

	// The value is either the text of the default template or a list.
	var text string
	if err := json.Unmarshal(inConfig, &text); err == nil {
		return map[string]string{defaultTemplate: text}, nil
	}

	var list []namedTemplate
	if err := json.Unmarshal(inConfig, &list); err != nil {
		return nil, errors.New("tokenizer_config.json: chat_template: expected a string, or a list of names and templates")
	}

	for _, t := range list {
		all[cmp.Or(t.Name, defaultTemplate)] = t.Template
	}
	return all, nil
}

func readTemplateFiles(dir string) (map[string]string, error) {
	files := map[string]string{defaultTemplate: templateFile}
	entries, err := os.ReadDir(filepath.Join(dir, hub.TemplatesDir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		if name, ok := strings.CutSuffix(e.Name(), ".jinja"); ok {
			files[name] = filepath.Join(hub.TemplatesDir, e.Name())
		}
	}

	all := map[string]string{}
	for name, file := range files {
		text, err := bounded.ReadFile(filepath.Join(dir, file), bounded.Config)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		all[name] = string(text)
	}
	return all, nil
}

// notInKey matches the characters of a template's name that become "_" in its metadata key.
var notInKey = regexp.MustCompile(`[^A-Za-z0-9]`)

// describeTemplates adds chat templates under the keys that llama.cpp's converter gives them.
func describeTemplates(m *metadata, all map[string]string) error {
	var others []string
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if all[name] == "" {
			continue
		}

		if name == defaultTemplate {
			m.add(templateKey, all[name])
			continue
		}

		suffix := notInKey.ReplaceAllString(name, "_")
		if suffix == "" || slices.Contains(others, suffix) {
			return fmt.Errorf("a chat template is named %q; expected names that differ in their letters or digits", name)
		}
		m.add(templateKey+"."+suffix, all[name])
		others = append(others, suffix)
	}

	if len(others) > 0 {
		m.add(templateKey+"s", others)
	}
	return nil
}
