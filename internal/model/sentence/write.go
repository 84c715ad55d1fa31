package sentence

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"

	"carillon/internal/bounded"
	"carillon/internal/durable"
	"carillon/internal/hub"
)

// modeKeys are the ends of the keys by which all versions of sentence-transformers select a pooling.
var modeKeys = map[string]string{
	"cls": "cls_token", "mean": "mean_tokens", "max": "max_tokens", "mean_sqrt_len": "mean_sqrt_len_tokens",
	"weightedmean": "weightedmean_tokens", "last": "lasttoken",
}

// Write describes the modules in dir, followed by Normalize, for a transformer of a width that reads up to maxLength tokens. It
// copies the Dense layers of the model in from. A classifier, which may be nil, takes the place of Normalize; that of pairs is
// stored without being a module.
func (m Modules) Write(dir, from string, width, maxLength int, classifier *Classifier) (err error) {
	roles := m.Roles()
	prompts := map[string]string{}
	maps.Copy(prompts, m.Prompts)
	prompts["query"], prompts["document"] = roles.Query, roles.Document
	settings := map[string]any{"prompts": prompts, "similarity_fn_name": "cosine", "model_type": "SentenceTransformer"}
	if m.DefaultPrompt != "" {
		settings["default_prompt_name"] = m.DefaultPrompt
	}
	pooling := map[string]any{"word_embedding_dimension": width}
	for name, key := range modeKeys {
		pooling["pooling_mode_"+key] = name == m.Pooling
	}
	var list []map[string]any
	add := func(class, folder string) { list = append(list, entry(len(list), class, folder)) }
	add("Transformer", "")
	add("Pooling", path.Dir(hub.PoolingFile))
	for _, d := range m.Dense {
		add("Dense", d.folder)
		for _, file := range d.files() {
			content, errRead := bounded.ReadFile(filepath.Join(from, file), bounded.Config+4*int64(width*d.Out))
			err = errors.Join(err, errRead, writeFile(dir, file, content))
		}
		width = d.Out
	}

	if classifier != nil {
		err = errors.Join(err, classifier.write(dir))
	}
	if classifier != nil && classifier.Inputs() == width {
		add("Dense", hub.ClassifierDir)
	} else {
		add("Normalize", fmt.Sprint(len(list), "_Normalize"))
	}

	return errors.Join(err, writeJSON(dir, map[string]any{
		hub.ModulesFile: list, hub.PromptsFile: settings, hub.PoolingFile: pooling,
		hub.TransformerFile: map[string]any{"max_seq_length": maxLength, "do_lower_case": m.LowerCase},
	}))
}

// WriteCrossEncoder describes a reranker in dir that reads up to maxLength tokens. Without this, CrossEncoder opens no adapter.
func WriteCrossEncoder(dir string, maxLength int) error {
	return writeJSON(dir, map[string]any{
		hub.ModulesFile:     []any{entry(0, "Transformer", "")},
		hub.PromptsFile:     map[string]any{"model_type": "CrossEncoder"},
		hub.TransformerFile: map[string]any{"max_seq_length": maxLength, "transformer_task": "sequence-classification"},
	})
}

// entry returns a module for modules.json.
func entry(i int, class, folder string) map[string]any {
	return map[string]any{"idx": i, "name": fmt.Sprint(i), "path": folder, "type": "sentence_transformers.models." + class}
}

func writeJSON(dir string, files map[string]any) (err error) {
	for file, value := range files {
		text, _ := json.MarshalIndent(value, "", "  ") // names and numbers are always valid
		err = errors.Join(err, writeFile(dir, file, append(text, '\n')))
	}
	return err
}

func writeFile(dir, file string, content []byte) error {
	if err := os.MkdirAll(filepath.Join(dir, path.Dir(file)), 0o755); err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, file), content, 0o644)
}
