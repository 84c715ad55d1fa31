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

// writeInputNames sets model_input_names in a decoder's tokenizer_config.json, to exclude token_type_ids. transformers'
// generic tokenizer class returns those IDs by default, and GPT-2 would then add their embeddings, unlike in training.
func writeInputNames(dir, baseDir string) error {
	const key = "model_input_names"
	path := filepath.Join(dir, "tokenizer_config.json")
	text, err := bounded.ReadFile(path, bounded.Config)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	var config map[string]json.RawMessage
	if json.Unmarshal(text, &config) != nil {
		return nil //nolint:nilerr // An invalid file is reported when the tokenizer is opened.
	}
	if config[key] != nil || string(config["tokenizer_class"]) != `"PreTrainedTokenizerFast"` {
		return nil
	}

	traits, err := model.ReadTraits(baseDir)
	if err != nil {
		return err
	}
	if !traits.Causal {
		return nil
	}

	config[key] = json.RawMessage(`["input_ids", "attention_mask"]`)
	if text, err = encode(config); err != nil {
		return err
	}
	return os.WriteFile(path, text, 0o644)
}
