package job

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"
)

// AddedTokens lists the tokens that a job adds to its base model, with the keys of Axolotl.
type AddedTokens struct {
	// Tokens are ordinary tokens to [add to the tokenizer](../guides/chat.md#new-tokens). Decoded answers show them.
	Tokens []string `json:"tokens,omitempty"`
	// SpecialTokens are special tokens to add, under the names bos_token, eos_token, pad_token, unk_token, or the list
	// additional_special_tokens. Decoded answers omit them.
	SpecialTokens map[string][]string `json:"special_tokens,omitempty"`
}

// A NewToken is a token that the base model has not learned.
type NewToken struct {
	ID int32 `json:"id"`
	// Pieces are the tokens that the base model has for its text. Its rows start as the mean of theirs. Without any, they are kept.
	Pieces []int32 `json:"pieces,omitempty"`
}

// AdditionalSpecialTokens is the key of AddedTokens.SpecialTokens for the tokens without a role of their own.
const AdditionalSpecialTokens = "additional_special_tokens"

// SpecialTokenRoles are the keys of AddedTokens.SpecialTokens, in the order in which their tokens get ids.
var SpecialTokenRoles = []string{"bos_token", "eos_token", "pad_token", "unk_token", AdditionalSpecialTokens}

// IsEmpty reports whether no token is listed.
func (v AddedTokens) IsEmpty() bool { return len(v.Tokens) == 0 && len(v.SpecialTokens) == 0 }

// Equal reports whether both list the same tokens, in the same order.
func (v AddedTokens) Equal(other AddedTokens) bool {
	return slices.Equal(v.Tokens, other.Tokens) && maps.EqualFunc(v.SpecialTokens, other.SpecialTokens, slices.Equal)
}

// CheckTokens returns an error unless each of v.Tokens can be a token.
func (v AddedTokens) CheckTokens() error { return checkTokenTexts(v.Tokens) }

// CheckSpecialTokens returns an error for an unknown role, or one with the wrong number of tokens.
func (v AddedTokens) CheckSpecialTokens() error {
	for _, role := range slices.Sorted(maps.Keys(v.SpecialTokens)) {
		texts := v.SpecialTokens[role]

		switch {
		case !slices.Contains(SpecialTokenRoles, role):
			return fmt.Errorf("%q is unknown; expected one of %s", role, strings.Join(SpecialTokenRoles, ", "))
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
