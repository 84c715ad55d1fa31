package export

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"carillon/internal/bounded"
	"carillon/model"
)

// writeInputNames keeps the tokenizer of the decoder in dir from returning token_type_ids. transformers' class for
// tokenizers of no family returns them by default, and GPT-2 adds their embeddings, which training has not done.
func writeInputNames(dir, baseDir string) error {
	const key = "model_input_names"
	path := filepath.Join(dir, "tokenizer_config.json")
	text, err := bounded.ReadFile(path, bounded.Config)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var config map[string]json.RawMessage
	if err != nil || json.Unmarshal(text, &config) != nil || config[key] != nil ||
		string(config["tokenizer_class"]) != `"PreTrainedTokenizerFast"` {
		return err // whoever opens the tokenizer reports a bad file
	}
	if names, err := model.ReadTraits(baseDir); err != nil || !names.Causal {
		return err
	}
	config[key] = json.RawMessage(`["input_ids", "attention_mask"]`)
	if text, err = encode(config); err != nil {
		return err
	}
	return os.WriteFile(path, text, 0o644)
}
