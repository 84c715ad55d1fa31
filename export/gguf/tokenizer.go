package gguf

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"carillon/internal/bounded"
)

// These are the values of tokenizer.ggml.token_type.
const (
	normalToken  = 1
	unknownToken = 2
	controlToken = 3 // a special token
	userToken    = 4 // an added token that is not special
	unusedToken  = 5
	byteToken    = 6 // such as <0x0A>
)

// Byte-level tokenizers split their input by these regular expressions, as written in tokenizer.json.
const (
	llama3Split = `(?i:'s|'t|'re|'ve|'m|'ll|'d)|[^\r\n\p{L}\p{N}]?\p{L}+|\p{N}{1,3}| ?[^\s\p{L}\p{N}]+[\r\n]*|\s*[\r\n]+|\s+(?!\S)|\s+`
	qwen2Split  = `(?i:'s|'t|'re|'ve|'m|'ll|'d)|[^\r\n\p{L}\p{N}]?\p{L}+|\p{N}| ?[^\s\p{L}\p{N}]+[\r\n]*|\s*[\r\n]+|\s+(?!\S)|\s+`
	o200kSplit  = lowerWord + contraction + `|` + upperWord + contraction + `|\p{N}{1,3}|` + nonWord
	tekkenSplit = lowerWord + `|` + upperWord + `|\p{N}|` + nonWord

	lowerWord   = `[^\r\n\p{L}\p{N}]?[\p{Lu}\p{Lt}\p{Lm}\p{Lo}\p{M}]*[\p{Ll}\p{Lm}\p{Lo}\p{M}]+`
	upperWord   = `[^\r\n\p{L}\p{N}]?[\p{Lu}\p{Lt}\p{Lm}\p{Lo}\p{M}]+[\p{Ll}\p{Lm}\p{Lo}\p{M}]*`
	contraction = `(?i:'s|'t|'re|'ve|'m|'ll|'d)?`
	nonWord     = ` ?[^\s\p{L}\p{N}]+[\r\n/]*|\s*[\r\n]+|\s+(?!\S)|\s+`
)

type object = map[string]any

// byteLevel returns the pre-tokenizer that maps bytes to GPT-2's alphabet. If split is true, the pre-tokenizer
// first splits the text with GPT-2's regular expression.
func byteLevel(split bool) object {
	return object{"type": "ByteLevel", "add_prefix_space": false, "trim_offsets": true, "use_regex": split}
}

func sequence(parts ...object) object { return object{"type": "Sequence", "pretokenizers": parts} }

func splitBy(expression string) object {
	split := object{"type": "Split", "pattern": object{"Regex": expression}, "behavior": "Isolated", "invert": false}
	return sequence(split, byteLevel(false))
}

// preTokenizers maps each value of tokenizer.ggml.pre to the equivalent pre_tokenizer of a tokenizer.json.
var preTokenizers = map[string]object{
	"gpt-2":     byteLevel(true),
	"llama-bpe": splitBy(llama3Split),
	"qwen2":     splitBy(qwen2Split),
	"gpt-4o":    splitBy(o200kSplit),
	"tekken":    splitBy(tekkenSplit),
	"smollm":    sequence(object{"type": "Digits", "individual_digits": true}, byteLevel(true)),
}

// tokenizerFile holds the fields of a tokenizer.json that the export needs.
type tokenizerFile struct {
	Added []struct {
		ID      int    `json:"id"`
		Content string `json:"content"`
		Special bool   `json:"special"`
		LStrip  bool   `json:"lstrip"`
		RStrip  bool   `json:"rstrip"`
	} `json:"added_tokens"`
	Normalizer   json.RawMessage `json:"normalizer"`
	PreTokenizer json.RawMessage `json:"pre_tokenizer"`
	Post         json.RawMessage `json:"post_processor"`
	Model        struct {
		Type         string            `json:"type"`
		Vocab        map[string]int    `json:"vocab"`
		Merges       []json.RawMessage `json:"merges"`
		ByteFallback bool              `json:"byte_fallback"`
		Unknown      *string           `json:"unk_token"`
	} `json:"model"`
}

// describeTokenizer adds the tokenizer and the chat templates to the metadata. size is the model's vocab_size, which may
// exceed the number of the tokenizer's tokens. chat says whether the model is for conversations; see describeSpace.
func describeTokenizer(m *metadata, dir string, size int, chat bool) error {
	var f tokenizerFile
	if err := bounded.ReadJSON(filepath.Join(dir, "tokenizer.json"), bounded.Tokenizer, &f); err != nil {
		return err
	}
	if f.Model.Type != "BPE" {
		return fmt.Errorf("tokenizer.json has a model of type %s; GGUF export supports only BPE", f.Model.Type)
	}

	tokens, types, errs := f.listTokens(m, size)
	f.describeName(m, filepath.Base(filepath.Clean(dir)), tokens)

	merges := f.merges()
	if f.Model.ByteFallback {
		m.add("tokenizer.ggml.model", "llama")
		m.add("tokenizer.ggml.scores", scoresOf(tokens, merges))
		f.describeSpace(m, chat)
	} else {
		pre, err := preTokenizerName(f.PreTokenizer)
		errs = append(errs, err)
		m.add("tokenizer.ggml.model", "gpt2")
		m.add("tokenizer.ggml.pre", pre)
		m.add("tokenizer.ggml.merges", merges)
	}

	m.add("tokenizer.ggml.tokens", tokens)
	m.add("tokenizer.ggml.token_type", types)
	errs = append(errs, f.describeRoles(m, dir, tokens))
	return errors.Join(errs...)
}

// listTokens returns the text and the type of each of the model's size token IDs, and an error for each token whose ID
// is out of range. An unused ID gets a placeholder. An added token without an embedding is left out, with a note in m.
func (f tokenizerFile) listTokens(m *metadata, size int) (tokens []string, types []int32, errs []error) {
	tokens = make([]string, size)
	types = slices.Repeat([]int32{unusedToken}, size)
	set := func(id int, text string, kind int32) error {
		if id < 0 || id >= size {
			return fmt.Errorf("token %q has id %d, but the model has only %d tokens", text, id, size)
		}
		tokens[id] = text
		types[id] = kind
		return nil
	}

	isUnknown := func(text string) bool { return f.Model.Unknown != nil && *f.Model.Unknown == text }
	for text, id := range f.Model.Vocab {
		kind := int32(normalToken)
		switch {
		case isUnknown(text):
			kind = unknownToken
		case f.Model.ByteFallback && len(text) == 6 && strings.HasPrefix(text, "<0x"):
			kind = byteToken
		}
		errs = append(errs, set(id, text, kind))
	}

	for _, a := range f.Added {
		if a.ID >= size {
			// The text-only Gemma 3 has no embedding for its image token.
			m.note("the token %q is left out, because the model has no embedding for it", a.Content)
			continue
		}

		kind := int32(userToken)
		switch {
		case isUnknown(a.Content):
			kind = unknownToken
		case a.Special:
			kind = controlToken
		case f.Model.ByteFallback && strings.Trim(a.Content, "▁") == "":
			// Gemma encodes indentation with added tokens that consist only of "▁", SentencePiece's symbol for a space.
			// llama.cpp would print a userToken literally, so mark them as normal tokens, which it prints as spaces.
			kind = normalToken
		}
		errs = append(errs, set(a.ID, a.Content, kind))
	}

	for id := range tokens {
		if tokens[id] == "" {
			tokens[id] = fmt.Sprintf("[PAD%d]", id)
		}
	}
	return tokens, types, errs
}

// phi3Name matches the model names that llama.cpp treats as Phi-3.
var phi3Name = regexp.MustCompile(`(?i)(phi)-?3`)

// describeName adds the model's name to the metadata.
//
// The name affects tokenization. GGUF cannot express that a token strips the whitespace after it (rstrip), so
// llama.cpp enables this for the special tokens of any model whose name contains "phi3" or "phi-3". It then fails
// unless the vocabulary contains Phi-3's special tokens. describeName therefore rewrites any "phi3" in the name
// as "phi 3", and appends "(Phi-3)" only if the tokenizer needs the stripping and has those tokens.
func (f tokenizerFile) describeName(m *metadata, name string, tokens []string) {
	name = phi3Name.ReplaceAllString(name, "$1 3")

	var stripsLeft, stripsRight bool
	for _, a := range f.Added {
		stripsLeft = stripsLeft || a.LStrip
		stripsRight = stripsRight || a.RStrip
	}

	missing := func(token string) bool { return !slices.Contains(tokens, token) }
	hasPhi3Tokens := !slices.ContainsFunc([]string{"<unk>", "<s>", "</s>", "<|endoftext|>"}, missing)
	if stripsRight && !stripsLeft && hasPhi3Tokens {
		name += " (Phi-3)"
	} else if stripsLeft || stripsRight {
		m.note("llama.cpp keeps the whitespace next to special tokens, which this tokenizer strips")
	}
	m.add("general.name", name)
}

// describeSpace records whether the SentencePiece tokenizer prepends a space to a text. If it does, llama.cpp also
// adds a space after each special token. llama.cpp therefore cannot reproduce a tokenizer that adds a space only at
// the very start (legacy: false in transformers), and the user gets a note.
func (f tokenizerFile) describeSpace(m *metadata, chat bool) {
	has := func(word string) bool { return strings.Contains(string(f.PreTokenizer), `"`+word+`"`) }
	normalizerPrepends := strings.Contains(string(f.Normalizer), `"Prepend"`)
	metaspacePrepends := has("Metaspace") && !has("never")
	space := normalizerPrepends || metaspacePrepends

	onlyFirst := has("Metaspace") && has("first")
	switch {
	case onlyFirst && chat:
		space = false
		m.note("llama.cpp cannot add a space only before a text's first word, as this tokenizer does; " +
			"it adds none, which is right after the special tokens of a conversation")
	case onlyFirst:
		m.note("llama.cpp cannot add a space only before a text's first word, as this tokenizer does; " +
			"it also adds one after each special token in a text")
	}

	m.add("tokenizer.ggml.add_space_prefix", space)
}

// merges returns each BPE merge as the string "a b". It also accepts the form ["a", "b"] of newer files.
func (f tokenizerFile) merges() []string {
	all := make([]string, len(f.Model.Merges))
	for i, raw := range f.Model.Merges {
		if err := json.Unmarshal(raw, &all[i]); err == nil {
			continue
		}

		var pair []string
		if err := json.Unmarshal(raw, &pair); err == nil {
			all[i] = strings.Join(pair, " ")
		}
	}
	return all
}

// scoresOf converts a list of BPE merges to one score per token, which is how SentencePiece expresses the order of
// merges. The token produced by the first merge scores -1, that of the second -2, and so on. A token that no merge
// produces scores 0.
func scoresOf(tokens, merges []string) []float32 {
	first := map[string]int{}
	for i, merge := range merges {
		if text := strings.Replace(merge, " ", "", 1); first[text] == 0 {
			first[text] = i + 1
		}
	}

	scores := make([]float32, len(tokens))
	for id, token := range tokens {
		scores[id] = -float32(first[token])
	}
	return scores
}

// preTokenizerName returns the value of tokenizer.ggml.pre for a pre-tokenizer.
func preTokenizerName(raw json.RawMessage) (string, error) {
	// At most one known pre-tokenizer can match, so the map's random iteration order does not matter.
	for name, known := range preTokenizers {
		want, err := json.Marshal(known)
		if err == nil && signature(want) == signature(raw) {
			return name, nil
		}
	}
	return "", fmt.Errorf("llama.cpp has no name for the pre_tokenizer %.200s", raw)
}

// signature returns a string by which pre-tokenizers are compared. It omits the options that do not affect the tokens.
func signature(raw json.RawMessage) string {
	var p struct {
		Type    string            `json:"type"`
		Parts   []json.RawMessage `json:"pretokenizers"`
		Pattern struct{ Regex string }
		Digits  bool  `json:"individual_digits"`
		Prefix  bool  `json:"add_prefix_space"`
		Regex   *bool `json:"use_regex"`
	}
	_ = json.Unmarshal(raw, &p) // Invalid JSON matches no known signature.

	if p.Type != "Sequence" {
		splits := p.Type == "ByteLevel" && (p.Regex == nil || *p.Regex)
		return fmt.Sprint(p.Type, p.Pattern.Regex, p.Digits, p.Prefix, splits, ";")
	}

	text := ""
	for _, part := range p.Parts {
		text += signature(part)
	}
	return text
}

// describeRoles adds the IDs of the BOS, EOS, unknown and padding tokens to the metadata, and the chat templates.
func (f tokenizerFile) describeRoles(m *metadata, dir string, tokens []string) error {
	var config map[string]json.RawMessage
	if err := bounded.ReadOptionalConfig(filepath.Join(dir, "tokenizer_config.json"), &config); err != nil {
		return err
	}

	roles := []struct{ key, name string }{{"bos_token", "bos"}, {"eos_token", "eos"}, {"unk_token", "unknown"}, {"pad_token", "padding"}}
	for _, role := range roles {
		token := specialTokenText(config[role.key])
		if id := slices.Index(tokens, token); id >= 0 && token != "" {
			m.add("tokenizer.ggml."+role.name+"_token_id", id)
		}
	}

	// If tokenizer_config.json has no add_bos_token, guess its value: a post-processor that mentions the BOS token
	// probably adds it to each text.
	bos := specialTokenText(config["bos_token"])
	addBOS := string(config["add_bos_token"]) == "true"
	if config["add_bos_token"] == nil {
		addBOS = bos != "" && strings.Contains(string(f.Post), `"`+bos+`"`)
	}
	m.add("tokenizer.ggml.add_bos_token", addBOS)

	templates, err := readTemplates(dir, config["chat_template"])
	return errors.Join(err, describeTemplates(m, templates))
}

// specialTokenText returns the text of a special token in tokenizer_config.json, which is written either as "<s>"
// or as {"content": "<s>"}. It returns "" for any other value.
func specialTokenText(value json.RawMessage) string {
	var text string
	if err := json.Unmarshal(value, &text); err == nil {
		return text
	}

	var token struct{ Content string }
	if err := json.Unmarshal(value, &token); err != nil {
		return ""
	}
	return token.Content
}
