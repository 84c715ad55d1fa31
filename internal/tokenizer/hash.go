package tokenizer

import (
	"crypto/sha256"
	"encoding/json"
)

// Hash identifies the tokenizer by all that was read from its files, wherever they are.
func (t *Tokenizer) Hash() [sha256.Size]byte {
	h := sha256.New()
	h.Write(t.source)

	if c := t.config; c != nil {
		read := []any{c.exists, c.class, c.tokens, c.model, c.ids, c.chat, c.added}
		for _, file := range c.named {
			read = append(read, file.roles)
		}

		// These values were decoded from JSON, so they can be encoded again.
		_ = json.NewEncoder(h).Encode(read)
	}
	return [sha256.Size]byte(h.Sum(nil))
}
