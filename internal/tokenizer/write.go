package tokenizer

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"carillon/internal/durable"
)

// Write creates dir and writes the tokenizer.json that was read into it, byte for byte. If there is an EOS token,
// it also writes a tokenizer_config.json that names it.
func (t *Tokenizer) Write(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("write tokenizer: %w", err)
	}
	if err := durable.WriteFile(filepath.Join(dir, FileName), t.source, 0o644); err != nil {
		return fmt.Errorf("write tokenizer: %w", err)
	}

	eos, ok := t.EOS()
	if !ok {
		return nil
	}

	text, _ := json.Marshal(t.Token(eos))
	config := fmt.Sprintf("{\n  \"eos_token\": %s,\n  \"tokenizer_class\": \"PreTrainedTokenizerFast\"\n}\n", text)
	if err := durable.WriteFile(filepath.Join(dir, "tokenizer_config.json"), []byte(config), 0o644); err != nil {
		return fmt.Errorf("write tokenizer: %w", err)
	}
	return nil
}
