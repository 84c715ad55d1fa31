package tokenizer

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"carillon/internal/bounded"
)

// config holds the settings from tokenizer_config.json and the other files beside a tokenizer.json. Some of them
// override tokenizer.json, as they do when transformers loads a fast tokenizer.
type config struct {
	file    string // path of tokenizer_config.json
	exists  bool   // whether there is a tokenizer_config.json
	class   string // tokenizer class, such as "LlamaTokenizer"; "" if unknown
	tokens  tokenizerConfig
	named   []specialTokensFile        // tokenizer_config.json, which has priority, and special_tokens_map.json
	model   map[string]string          // special tokens of the SentencePiece model, such as "bos_token": "<s>"
	ids     map[string]json.RawMessage // fields of config.json
	idsPath string                     // path of config.json
	chat    string                     // chat template
	added   map[string]int             // added_tokens.json, which older versions of transformers write
}

// tokenizerConfig is a tokenizer_config.json: the keys that this package uses.
type tokenizerConfig struct {
	Class        string               `json:"tokenizer_class"`
	Backend      string               `json:"backend"` // only transformers 5 writes it
	AddBOS       *bool                `json:"add_bos_token"`
	AddEOS       *bool                `json:"add_eos_token"`
	PrefixSpace  json.RawMessage      `json:"add_prefix_space"`
	Lowercase    *bool                `json:"do_lower_case"`
	StripAccents *bool                `json:"strip_accents"`
	Chinese      *bool                `json:"tokenize_chinese_chars"`
	Added        map[string]fileAdded `json:"added_tokens_decoder"` // keyed by token id
	Chat         json.RawMessage      `json:"chat_template"`
}

// specialTokensFile is a JSON file that says which token has which role, such as "eos_token": "</s>".
type specialTokensFile struct {
	path  string
	roles map[string]json.RawMessage
}

// roles are the JSON keys under which the configuration files name the special tokens.
var roles = []string{"bos_token", "eos_token", "unk_token", "sep_token", "pad_token", "cls_token", "mask_token"}

func readConfig(dir, class string) (*config, error) {
	c := &config{file: filepath.Join(dir, "tokenizer_config.json"), idsPath: filepath.Join(dir, "config.json")}
	_, err := os.Stat(c.file)
	c.exists = err == nil

	if err := bounded.ReadOptionalConfig(c.file, &c.tokens); err != nil {
		return nil, err
	}

	for _, path := range []string{c.file, filepath.Join(dir, "special_tokens_map.json")} {
		n := specialTokensFile{path: path}
		if err := bounded.ReadOptionalConfig(path, &n.roles); err != nil {
			return nil, err
		}
		c.named = append(c.named, n)
	}

	if err := bounded.ReadOptionalConfig(c.idsPath, &c.ids); err != nil {
		return nil, err
	}
	if c.tokens.Added == nil {
		if err := bounded.ReadOptionalConfig(filepath.Join(dir, "added_tokens.json"), &c.added); err != nil {
			return nil, err
		}
	}

	c.class = c.findClass(class)
	for _, n := range c.named {
		if err := n.check(); err != nil {
			return nil, err
		}
	}

	c.chat, err = c.tokens.template(dir)
	return c, err
}

// findClass returns the tokenizer class that the files name, or else fallback.
func (c *config) findClass(fallback string) string {
	// A value that is not a string is ignored.
	var class string
	_ = json.Unmarshal(c.ids["tokenizer_class"], &class)

	return strings.TrimSuffix(cmp.Or(c.tokens.Class, class, fallback), "Fast")
}

// template returns the chat template from the first of these sources that exists:
//
//  1. The file chat_template.jinja.
//  2. chat_template in tokenizer_config.json. If that is a list, the entry named "default" is used.
//  3. The file chat_template.json, which the processors of transformers write.
func (c *tokenizerConfig) template(dir string) (string, error) {
	data, err := bounded.ReadFile(filepath.Join(dir, "chat_template.jinja"), bounded.Config)
	if !errors.Is(err, fs.ErrNotExist) {
		return string(data), err
	}

	if len(c.Chat) == 0 || string(c.Chat) == "null" {
		var processor struct {
			Chat string `json:"chat_template"`
		}
		err := bounded.ReadOptionalConfig(filepath.Join(dir, "chat_template.json"), &processor)
		return processor.Chat, err
	}

	var text string
	if json.Unmarshal(c.Chat, &text) == nil {
		return text, nil
	}

	var list []struct{ Name, Template string }
	if json.Unmarshal(c.Chat, &list) != nil {
		return "", fmt.Errorf("%s: chat_template: expected a string, or a list of {\"name\": …, \"template\": …}",
			filepath.Join(dir, "tokenizer_config.json"))
	}

	for _, entry := range list {
		if entry.Name == "default" {
			text = entry.Template
		}
	}
	return text, nil
}

// applyTo applies the configuration to the content of a tokenizer.json.
func (c *config) applyTo(f *file) error {
	if f.Model == nil {
		return nil
	}

	if err := c.addTokens(f); err != nil {
		return err
	}
	c.addNamed(f)

	overridesPrefixSpace := c.exists && c.class != "TokenizersBackend" && string(c.tokens.PrefixSpace) != "null"
	if overridesPrefixSpace && f.PreTokenizer.name() == byteLevel {
		f.PreTokenizer.set("add_prefix_space", string(c.tokens.PrefixSpace) == "true")
	}

	if families[c.class].bert && f.Normalizer.name() == "BertNormalizer" {
		f.Normalizer.set("lowercase", valueOr(c.tokens.Lowercase, true))
		f.Normalizer.set("strip_accents", c.tokens.StripAccents)
		f.Normalizer.set("handle_chinese_chars", valueOr(c.tokens.Chinese, true))
	}

	if families[c.class].template && string(c.tokens.PrefixSpace) == "false" && f.addsPrefixSpace() {
		return fmt.Errorf(
			"%s: add_prefix_space: false is not supported, because %s adds a space before a text; expected a %s that does not",
			c.file, FileName, FileName)
	}
	return nil
}

// LowercasesCasedVocabulary reports whether a BERT tokenizer lowercases texts only because its files lack do_lower_case, although
// many tokens have capital letters.
func (t *Tokenizer) LowercasesCasedVocabulary() bool {
	if t.config == nil || !families[t.config.class].bert || t.config.tokens.Lowercase != nil {
		return false
	}

	cased := 0
	for _, token := range t.tokens {
		if !token.added && token.name != strings.ToLower(token.name) {
			cased++
		}
	}
	return 20*cased > len(t.tokens)
}

// ReadChatTemplate returns the chat template that the tokenizer's files in dir have, or "". It needs no vocabulary.
func ReadChatTemplate(dir string) (string, error) {
	var c tokenizerConfig
	if err := bounded.ReadOptionalConfig(filepath.Join(dir, "tokenizer_config.json"), &c); err != nil {
		return "", err
	}
	return c.template(dir)
}

// addsPrefixSpace reports whether the tokenizer puts SentencePiece's space mark before a text. It ignores
// invalid components, which build reports.
func (f *file) addsPrefixSpace() bool {
	if f.Normalizer.mentions("Prepend") {
		return true
	}

	steps, _ := f.PreTokenizer.flatten("pretokenizers")
	for _, p := range steps {
		if p.Type != "Metaspace" {
			continue
		}
		if o, err := p.metaspace(); err == nil && o.PrependScheme != "never" {
			return true
		}
	}
	return false
}

// addTokens adds to f the tokens that tokenizer_config.json lists in added_tokens_decoder or, without that key, those
// in added_tokens.json. tokenizer.json may lack them. If it has one with other options, added_tokens_decoder wins.
func (c *config) addTokens(f *file) error {
	known := map[string][]int{} // indexes in f.AddedTokens, by text
	for i, a := range f.AddedTokens {
		known[a.Content] = append(known[a.Content], i)
	}

	for key, a := range c.tokens.Added {
		id, err := strconv.Atoi(key)
		if err != nil {
			return fmt.Errorf("%s: added_tokens_decoder: %q is not an id", c.file, key)
		}

		a.ID = id
		if err := f.add(a, known[a.Content]); err != nil {
			return fmt.Errorf("%s: added_tokens_decoder: %w", c.file, err)
		}
		if len(known[a.Content]) == 0 {
			known[a.Content] = []int{len(f.AddedTokens) - 1}
		}
	}

	for text, id := range c.added {
		if len(known[text]) > 0 {
			continue
		}

		special := c.isSpecial(text)
		if err := f.add(fileAdded{ID: id, Content: text, Special: special, Normalized: !special}, nil); err != nil {
			return fmt.Errorf("added_tokens.json: %w", err)
		}
	}

	slices.SortFunc(f.AddedTokens, func(a, b fileAdded) int { return cmp.Compare(a.ID, b.ID) })
	return nil
}

// isSpecial reports whether one of the files names a special token with this text.
func (c *config) isSpecial(text string) bool {
	for _, n := range c.named {
		if slices.ContainsFunc(n.tokens(), func(a fileAdded) bool { return a.Content == text }) {
			return true
		}
	}
	return false
}

// add appends tok to the added tokens. sameText lists the indexes of the added tokens that already have tok's text.
// If there are any, tok replaces them instead.
func (f *file) add(tok fileAdded, sameText []int) error {
	knownID, isKnown := f.Model.Vocab.ids[tok.Content]
	if n := len(sameText); n > 0 {
		knownID = f.AddedTokens[sameText[n-1]].ID
		isKnown = true
	}
	if isKnown && knownID != tok.ID {
		return fmt.Errorf("%q has id %d here, but in %s id %d", tok.Content, tok.ID, FileName, knownID)
	}

	if len(sameText) == 0 {
		f.AddedTokens = append(f.AddedTokens, tok)
	}
	for _, i := range sameText {
		f.AddedTokens[i] = tok
	}
	return nil
}

// addNamed turns the special tokens that the files name into added tokens, so that they are found in text. It
// skips tokens that are already added, or are not in the vocabulary.
func (c *config) addNamed(f *file) {
	known := map[string]bool{}
	for _, a := range f.AddedTokens {
		known[a.Content] = true
	}

	for _, n := range c.named {
		for _, a := range n.tokens() {
			if id, ok := f.Model.Vocab.ids[a.Content]; ok && !known[a.Content] {
				known[a.Content] = true
				a.ID = id
				a.Special = true
				f.AddedTokens = append(f.AddedTokens, a)
			}
		}
	}
}

// check returns an error for a special token that is neither a string nor {"content": …}.
func (n specialTokensFile) check() error {
	for _, role := range roles {
		raw := n.roles[role]
		unset := len(raw) == 0 || string(raw) == "null" || string(raw) == `""`
		if !unset && tokenText(raw) == "" {
			return fmt.Errorf("%s: %s %.80s: expected a string, null or {\"content\": …}", n.path, role, raw)
		}
	}
	return nil
}

// tokens returns the special tokens in a file.
func (n specialTokensFile) tokens() (all []fileAdded) {
	// A value that is not a list is ignored.
	list := []json.RawMessage{}
	_ = json.Unmarshal(n.roles["additional_special_tokens"], &list)
	for _, role := range roles {
		list = append(list, n.roles[role])
	}

	for _, raw := range list {
		// Unmarshal fails for a token that is written as a plain string, which then keeps the default options.
		a := fileAdded{Content: tokenText(raw)}
		_ = json.Unmarshal(raw, &a)
		if a.Content != "" {
			all = append(all, a)
		}
	}
	return all
}

// tokenText returns the text of a token that is written as a string or as {"content": …}, ""
// for anything else.
func tokenText(raw json.RawMessage) string {
	var text string
	if json.Unmarshal(raw, &text) == nil {
		return text
	}

	var object struct {
		Content string `json:"content"`
	}
	if json.Unmarshal(raw, &object) == nil {
		return object.Content
	}
	return ""
}
