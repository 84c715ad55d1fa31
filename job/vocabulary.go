package job

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"
)

// Vocabulary lists the tokens that a job adds to its base model, with the keys of Axolotl.
type Vocabulary struct {
	// Tokens are [added to the tokenizer](../guides/chat.md#new-tokens) as ordinary tokens, which decoded answers show.
	Tokens []string `json:"tokens,omitempty"`
	// SpecialTokens are added as special tokens, by role: bos_token, eos_token, pad_token, unk_token, or the list
	// additional_special_tokens. Decoded answers omit them.
	SpecialTokens map[string][]string `json:"special_tokens,omitempty"`
}

// AdditionalSpecialTokens is the key of Vocabulary.SpecialTokens for the tokens without a role of their own.
const AdditionalSpecialTokens = "additional_special_tokens"

// SpecialTokenRoles are the keys of Vocabulary.SpecialTokens, in the order in which their tokens get ids.
var SpecialTokenRoles = []string{"bos_token", "eos_token", "pad_token", "unk_token", AdditionalSpecialTokens}

// IsEmpty reports whether no token is listed.
func (v Vocabulary) IsEmpty() bool { return len(v.Tokens) == 0 && len(v.SpecialTokens) == 0 }

// CheckTokens returns an error unless each of v.Tokens can be a token.
func (v Vocabulary) CheckTokens() error { return checkTokenTexts(v.Tokens) }

// CheckSpecialTokens returns an error for an unknown role, or one with the wrong number of tokens.
func (v Vocabulary) CheckSpecialTokens() error {
	for _, role := range slices.Sorted(maps.Keys(v.SpecialTokens)) {
		texts := v.SpecialTokens[role]

		switch {
		case !slices.Contains(SpecialTokenRoles, role):
			return fmt.Errorf("%q is no role; expected one of %s", role, strings.Join(SpecialTokenRoles, ", "))
		case role != AdditionalSpecialTokens && len(texts) != 1:
			return fmt.Errorf("%s has %d tokens; expected one, in quotes if it has brackets, as in \"[PAD]\"", role, len(texts))
		}
		if err := checkTokenTexts(texts); err != nil {
			return fmt.Errorf("%s: %w", role, err)
		}
	}
	return nil
}

func checkTokenTexts(texts []string) error {
	for i, text := range texts {
		if text == "" || !utf8.ValidString(text) {
			return fmt.Errorf("token %d is %q; expected a text in UTF-8", i+1, text)
		}
	}
	return nil
}
