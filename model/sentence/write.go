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

// modeKeys maps each pooling mode to the suffix of its JSON key pooling_mode_*. Write uses these old keys, because
// all versions of sentence-transformers can read them.
var modeKeys = map[string]string{
	"cls":           "cls_token",
	"mean":          "mean_tokens",
	"max":           "max_tokens",
	"mean_sqrt_len": "mean_sqrt_len_tokens",
	"weightedmean":  "weightedmean_tokens",
	"last":          "lasttoken",
}

// Write writes the files of sentence-transformers to dir, and copies the Dense layers from sourceDir. width is the
// transformer's hidden size, and maxLength is its longest input, in tokens.
//
// classifier may be nil. A classifier of single texts replaces Normalize as the last module in modules.json. A
// classifier of pairs is stored without being listed there, because its input is not a single embedding.
func (m Modules) Write(dir, sourceDir string, width, maxLength int, classifier *Classifier) (err error) {
	roles := m.Roles()
	prompts := map[string]string{}
	maps.Copy(prompts, m.Prompts)
	prompts["query"] = roles.Query
	prompts["document"] = roles.Document

	settings := map[string]any{"prompts": prompts, "similarity_fn_name": "cosine", "model_type": "SentenceTransformer"}
	if m.DefaultPrompt != "" {
		settings["default_prompt_name"] = m.DefaultPrompt
	}

	pooling := map[string]any{"word_embedding_dimension": width}
	for name, key := range modeKeys {
		pooling["pooling_mode_"+key] = name == m.Pooling
	}

	var list []map[string]any
	add := func(class, subdir string) { list = append(list, entry(len(list), class, subdir)) }
	add("Transformer", "")
	add("Pooling", path.Dir(hub.PoolingFile))

	embeddingWidth := width // the output size of the last module so far
	for _, d := range m.Dense {
		add("Dense", d.subdir)
		for _, file := range d.files() {
			maxBytes := bounded.Config + 4*int64(embeddingWidth*d.Out)
			content, readErr := bounded.ReadFile(filepath.Join(sourceDir, file), maxBytes)
			writeErr := writeFile(dir, file, content)
			err = errors.Join(err, readErr, writeErr)
		}
		embeddingWidth = d.Out
	}

	if classifier != nil {
		err = errors.Join(err, classifier.write(dir))
	}

	classifiesSingleTexts := classifier != nil && classifier.Inputs() == embeddingWidth
	if classifiesSingleTexts {
		add("Dense", hub.ClassifierDir)
	} else {
		add("Normalize", fmt.Sprint(len(list), "_Normalize"))
	}

	return errors.Join(err, writeJSON(dir, map[string]any{
		hub.ModulesFile:     list,
		hub.PromptsFile:     settings,
		hub.PoolingFile:     pooling,
		hub.TransformerFile: map[string]any{"max_seq_length": maxLength, "do_lower_case": m.LowerCase},
	}))
}

// WriteCrossEncoder writes the files of sentence-transformers to dir for a reranker that reads up to maxLength
// tokens. CrossEncoder cannot open an adapter without them.
func WriteCrossEncoder(dir string, maxLength int) error {
	return writeJSON(dir, map[string]any{
		hub.ModulesFile:     []any{entry(0, "Transformer", "")},
		hub.PromptsFile:     map[string]any{"model_type": "CrossEncoder"},
		hub.TransformerFile: map[string]any{"max_seq_length": maxLength, "transformer_task": "sequence-classification"},
	})
}

// entry returns a module for modules.json.
func entry(i int, class, subdir string) map[string]any {
	return map[string]any{"idx": i, "name": fmt.Sprint(i), "path": subdir, "type": "sentence_transformers.models." + class}
}

func writeJSON(dir string, files map[string]any) (err error) {
	for file, value := range files {
		// Encoding cannot fail, because the values hold only strings, integers and booleans.
		text, _ := json.MarshalIndent(value, "", "  ")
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
