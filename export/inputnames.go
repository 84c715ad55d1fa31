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

// writeInputNames sets model_input_names for a tokenizer of transformers' generic class, which returns token_type_ids in version 4,
// but not in 5. BERT needs them for a pair of texts, and GPT-2 would add their embeddings, unlike in training.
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

	modelType, arch, err := model.ReadArchitecture(baseDir)
	switch {
	case err != nil:
		return err
	case modelType == "bert":
		config[key] = json.RawMessage(`["input_ids", "token_type_ids", "attention_mask"]`)
	case arch.Describe().Causal:
		config[key] = json.RawMessage(`["input_ids", "attention_mask"]`)
	default:
		return nil
	}

	if text, err = encode(config); err != nil {
		return err
	}
	return os.WriteFile(path, text, 0o644)
}
