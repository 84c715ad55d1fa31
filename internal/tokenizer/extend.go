package tokenizer

import (
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// NewToken is a token to add to a tokenizer.
type NewToken struct {
	Text string
	// Role is the key that names the token in tokenizer_config.json, such as "eos_token" or "additional_special_tokens". It is ""
	// for an ordinary token.
	Role string
}

const additionalTokens = "additional_special_tokens"

// Has reports whether the tokenizer already has the token in that role.
func (t *Tokenizer) Has(token NewToken) bool {
	id, ok := t.idByName(token.Text)

	switch {
	case !ok || !t.IsAdded(id):
		return false
	case token.Role == additionalTokens:
		return t.IsSpecial(id)
	}
	return token.Role == "" || t.SpecialText(token.Role) == token.Text
}

// idByName returns the id of a token by its name in the file. Unlike ID, it does not take " the" for "Ġthe".
func (t *Tokenizer) idByName(name string) (int32, bool) {
	if id, ok := t.names[name]; ok {
		return int32(id), true
	}
	id, ok := t.ID(name)
	return id, ok && t.Token(id) == name
}

// FilesWith returns the files that change when tokens are added, by name, and the id of each token's text. As with add_tokens in
// transformers, a token of the vocabulary keeps its id, and the others follow the last one.
func (t *Tokenizer) FilesWith(tokens []NewToken) (files map[string][]byte, ids map[string]int, err error) {
	var file map[string]json.RawMessage
	if err := json.Unmarshal(t.source, &file); err != nil {
		return nil, nil, err
	}

	added, err := t.addedTokens()
	if err != nil {
		return nil, nil, err
	}

	ids = map[string]int{}
	next := t.VocabSize()

	for _, token := range tokens {
		if err := t.checkNewToken(token.Text); err != nil {
			return nil, nil, err
		}

		id, isListed := ids[token.Text]
		known, isKnown := t.idByName(token.Text)
		if isKnown {
			id = int(known)
		} else if !isListed {
			id = next
			next++
		}

		entry := added[id]
		entry.ID = id
		entry.Content = token.Text
		entry.Special = entry.Special || token.Role != ""
		added[id] = entry
		ids[token.Text] = id
	}

	var list []fileAdded
	for _, id := range slices.Sorted(maps.Keys(added)) {
		list = append(list, added[id])
	}
	file["added_tokens"] = mustMarshal(list)
	files = map[string][]byte{FileName: mustMarshal(file)}

	for _, n := range t.config.named {
		isConfig := n.path == t.config.file
		if n.roles == nil && !isConfig {
			continue
		}

		fields := withRoles(n.roles, tokens)
		if isConfig {
			fields["added_tokens_decoder"] = addedTokensDecoder(list)
			t.config.keepDefaults(fields)
		}
		files[filepath.Base(n.path)] = mustMarshal(fields)
	}
	return files, ids, nil
}

// checkNewToken returns an error if a byte-level tokenizer would take a text for bytes in GPT-2's alphabet. In the tokenizers library,
// "é" would get the id of the byte 0xE9, and "Größe" would be decoded as invalid UTF-8.
func (t *Tokenizer) checkNewToken(text string) error {
	isOutsideAlphabet := func(r rune) bool {
		_, ok := byteOfRune[r]
		return !ok
	}

	isASCII := len(text) == utf8.RuneCountInString(text)
	if !t.keepInvalidUTF8 || isASCII || strings.ContainsFunc(text, isOutsideAlphabet) {
		return nil
	}
	return fmt.Errorf("the token %q has accented letters that this byte-level tokenizer uses for bytes, "+
		"so that transformers would garble it; leave it out, or write it in ASCII", text)
}

// addedTokens returns the added tokens of all of the tokenizer's files, by id.
func (t *Tokenizer) addedTokens() (map[int]fileAdded, error) {
	f, err := parseFile(t.source)
	if err != nil {
		return nil, err
	}
	if err := t.config.applyTo(f); err != nil {
		return nil, err
	}

	added := map[int]fileAdded{}
	for _, a := range f.AddedTokens {
		added[a.ID] = a
	}
	return added, nil
}

// keepDefaults adds to the fields of a tokenizer_config.json what the tokenizer has so far taken from elsewhere.
func (c *config) keepDefaults(fields map[string]json.RawMessage) {
	for role, text := range c.model {
		if !slices.ContainsFunc(c.named, func(n specialTokensFile) bool { return n.roles[role] != nil }) && fields[role] == nil {
			fields[role] = mustMarshal(text)
		}
	}
	if fields["tokenizer_class"] == nil && c.class != "" {
		fields["tokenizer_class"] = mustMarshal(c.class)
	}
}

// withRoles returns a copy of the fields of a configuration file that names the tokens in their roles.
func withRoles(fields map[string]json.RawMessage, tokens []NewToken) map[string]json.RawMessage {
	changed := map[string]json.RawMessage{}
	maps.Copy(changed, fields)

	for _, token := range tokens {
		switch token.Role {
		case "":
		case additionalTokens:
			var list []json.RawMessage
			_ = json.Unmarshal(changed[additionalTokens], &list) // A value that is not a list is ignored, as in tokens.

			if !slices.ContainsFunc(list, func(raw json.RawMessage) bool { return tokenText(raw) == token.Text }) {
				changed[additionalTokens] = mustMarshal(append(list, mustMarshal(token.Text)))
			}
		default:
			changed[token.Role] = mustMarshal(token.Text)
		}
	}
	return changed
}

// addedTokensDecoder returns the added tokens as tokenizer_config.json has them: keyed by id, and without that field.
func addedTokensDecoder(list []fileAdded) json.RawMessage {
	byID := map[string]object{}
	for _, a := range list {
		byID[strconv.Itoa(a.ID)] = object{
			"content": a.Content, "special": a.Special, "normalized": a.Normalized,
			"lstrip": a.LStrip, "rstrip": a.RStrip, "single_word": a.SingleWord,
		}
	}
	return mustMarshal(byID)
}

// mustMarshal encodes a value that consists only of strings, numbers and valid JSON.
func mustMarshal(value any) json.RawMessage {
	text, err := json.Marshal(value)
	if err != nil {
		panic(err)
	}
	return text
}
