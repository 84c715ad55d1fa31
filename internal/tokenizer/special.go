package tokenizer

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"

	"carillon/internal/bounded"
)

// EOS returns the id of the end-of-text token, if there is one.
func (t *Tokenizer) EOS() (int32, bool) { return t.role("eos_token") }

// PAD returns the id of the padding token, if there is one.
func (t *Tokenizer) PAD() (int32, bool) { return t.role("pad_token") }

// Padding returns the token with which a classifier's input is padded in transformers: the padding token, or the
// EOS token if there is none.
func (t *Tokenizer) Padding() (int32, bool) {
	if id, ok := t.PAD(); ok {
		return id, true
	}
	return t.EOS()
}

// StopTokens returns the tokens that end a generated text: first the EOS token, then the other ids that
// eos_token_id lists. That setting comes from generation_config.json, or from config.json if it is missing there.
func (t *Tokenizer) StopTokens() []int32 { return slices.Clone(t.stopTokens) }

// UNK returns the id of the unknown token, if there is one.
func (t *Tokenizer) UNK() (int32, bool) { return t.role("unk_token") }

// MASK returns the id of the mask token, if there is one.
func (t *Tokenizer) MASK() (int32, bool) { return t.role("mask_token") }

func (t *Tokenizer) role(name string) (int32, bool) {
	id, ok := t.special[name]
	return id, ok
}

// SpecialText returns the text of a special token by its role, for chat templates: "bos_token"
// gives "<s>". It returns "" if there is none.
func (t *Tokenizer) SpecialText(name string) string {
	if id, ok := t.special[name]; ok {
		return t.Token(id)
	}
	return ""
}

// ChatTemplate returns the directory's chat template, "" if there is none.
func (t *Tokenizer) ChatTemplate() string { return t.chatTemplate }

// setSpecialTokens decides which token has each role, such as "eos_token". The first of these sources that defines
// the role wins: tokenizer_config.json, special_tokens_map.json, the SentencePiece model, config.json (by id), and
// the defaults of the tokenizer's class. For classes such as Llama's, it also replaces the post-processor with one
// that follows add_bos_token and add_eos_token.
func (c *config) setSpecialTokens(t *Tokenizer) error {
	for _, role := range roles {
		id, ok, err := c.role(t, role)
		if err != nil {
			return err
		}
		if ok {
			t.special[role] = id
		}
	}

	if err := c.setStopTokens(t); err != nil {
		return err
	}

	// transformers 5 omits add_bos_token and add_eos_token, and saves their effect in the post-processor of
	// tokenizer.json. The defaults of the class must not replace such a post-processor.
	savedByVersion5 := c.tokens.Backend == "tokenizers" && c.model == nil
	omitsFlags := c.tokens.AddBOS == nil && c.tokens.AddEOS == nil
	if savedByVersion5 && omitsFlags {
		return nil
	}

	if family := families[c.class]; family.template {
		return c.setTemplate(t, family)
	}
	return nil
}

// setStopTokens collects the tokens that end a generated text. It ignores ids outside the vocabulary, such as -1.
func (c *config) setStopTokens(t *Tokenizer) error {
	const key = "eos_token_id"

	path := filepath.Join(filepath.Dir(c.idsPath), "generation_config.json")
	var fields map[string]json.RawMessage
	if err := bounded.ReadOptionalConfig(path, &fields); err != nil {
		return err
	}
	if fields[key] == nil {
		path = c.idsPath
		fields = c.ids
	}

	ids, ok := parseIDs(fields[key])
	if !ok {
		return fmt.Errorf("%s: %s %.80s: expected an id or a list of ids", path, key, fields[key])
	}

	eos, hasEOS := t.EOS()
	if hasEOS {
		t.stopTokens = []int32{eos}
	}

	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		isEOS := hasEOS && id == int(eos)
		if id >= 0 && id < t.VocabSize() && !isEOS {
			t.stopTokens = append(t.stopTokens, int32(id))
		}
	}
	return nil
}

// parseIDs parses an id or a list of ids. It returns an empty list for a missing value and for null.
func parseIDs(raw json.RawMessage) (ids []int, ok bool) {
	if len(raw) == 0 {
		return nil, true
	}
	if err := json.Unmarshal(raw, &ids); err == nil {
		return ids, true
	}

	var id int
	err := json.Unmarshal(raw, &id)
	return []int{id}, err == nil
}

// role returns the id of a special token. It returns an error if a file names a token that is
// not in the vocabulary.
func (c *config) role(t *Tokenizer, role string) (int32, bool, error) {
	for _, n := range c.named {
		if name := tokenText(n.roles[role]); name != "" {
			id, ok := t.ID(name)
			if !ok {
				return 0, false, fmt.Errorf("%s: %s %q is not in %s", n.path, role, name, FileName)
			}
			return id, true, nil
		}
	}

	if id, ok := t.ID(c.model[role]); ok {
		return id, true, nil
	}

	id, ok, err := roleID(role+"_id", c.ids[role+"_id"], t.VocabSize())
	if err != nil {
		return 0, false, fmt.Errorf("%s: %w", c.idsPath, err)
	}
	if ok {
		return id, true, nil
	}

	id, ok = t.ID(families[c.class].tokens[role])
	return id, ok, nil
}

// roleID parses a field of config.json such as eos_token_id. If the value is a list, its first id is used. The
// result is false if the field is missing, null or -1.
func roleID(field string, raw json.RawMessage, vocab int) (int32, bool, error) {
	if len(raw) == 0 || string(raw) == "null" {
		return 0, false, nil
	}

	ids, ok := parseIDs(raw)
	if !ok || len(ids) == 0 {
		return 0, false, fmt.Errorf("%s %s: expected an id or a list of ids", field, raw)
	}

	if ids[0] == -1 {
		return 0, false, nil
	}
	if ids[0] < 0 || ids[0] >= vocab {
		return 0, false, fmt.Errorf("%s %d: expected an id of the vocabulary, 0 to %d", field, ids[0], vocab-1)
	}
	return int32(ids[0]), true, nil
}

// setTemplate replaces the post-processor of tokenizer.json with one that follows add_bos_token and add_eos_token.
func (c *config) setTemplate(t *Tokenizer, f family) error {
	// flagged returns the token that a setting such as add_bos_token adds, or nothing if the setting is off.
	flagged := func(role, flag string, set bool) ([]int32, error) {
		if !set {
			return nil, nil
		}
		id, ok := t.special[role]
		if !ok {
			return nil, fmt.Errorf("%s: %s is true, but no file has a %s", c.file, flag, role)
		}
		return []int32{id}, nil
	}

	bos, err := flagged("bos_token", "add_bos_token", valueOr(c.tokens.AddBOS, f.bos))
	if err != nil {
		return err
	}
	eos, err := flagged("eos_token", "add_eos_token", valueOr(c.tokens.AddEOS, false))
	if err != nil {
		return err
	}

	single := []slot{{text: specialIDs, ids: bos}, {text: 0}, {text: specialIDs, ids: eos}}
	second := []slot{{text: specialIDs, ids: bos}, {text: 1}, {text: specialIDs, ids: eos}}
	t.template = template{single: single, pair: slices.Concat(single, second)}
	return nil
}

// family holds the properties of a tokenizer class.
type family struct {
	tokens   map[string]string // default special tokens by role
	template bool              // the post-processor is rebuilt from add_bos_token and add_eos_token
	bos      bool              // default of add_bos_token
	bert     bool              // do_lower_case and similar settings override the options of BertNormalizer
}

var (
	bertFamily = family{bert: true, tokens: map[string]string{
		"unk_token": "[UNK]", "sep_token": "[SEP]", "pad_token": "[PAD]", "cls_token": "[CLS]", "mask_token": "[MASK]"}}
	robertaFamily = family{tokens: map[string]string{
		"unk_token": "<unk>", "bos_token": "<s>", "eos_token": "</s>", "sep_token": "</s>", "cls_token": "<s>", "pad_token": "<pad>",
		"mask_token": "<mask>"}}
	llamaFamily = family{template: true, bos: true, tokens: map[string]string{
		"unk_token": "<unk>", "bos_token": "<s>", "eos_token": "</s>"}}
	qwenFamily = family{tokens: map[string]string{
		"unk_token": "<|endoftext|>", "eos_token": "<|endoftext|>", "pad_token": "<|endoftext|>"}}
)

// families are the tokenizer classes of transformers that have defaults. Other classes, such as
// TokenizersBackend, take everything from their files.
var families = map[string]family{
	"BertTokenizer":        bertFamily,
	"ConvBertTokenizer":    bertFamily,
	"DistilBertTokenizer":  bertFamily,
	"ElectraTokenizer":     bertFamily,
	"LayoutLMTokenizer":    bertFamily,
	"LxmertTokenizer":      bertFamily,
	"MobileBertTokenizer":  bertFamily,
	"SqueezeBertTokenizer": bertFamily,
	"LlamaTokenizer":       llamaFamily,
	"CodeLlamaTokenizer":   llamaFamily,
	"GemmaTokenizer": {template: true, bos: true, tokens: map[string]string{
		"unk_token": "<unk>", "bos_token": "<bos>", "eos_token": "<eos>", "pad_token": "<pad>"}},
	"CohereTokenizer": {template: true, bos: true, tokens: map[string]string{
		"unk_token": "<UNK>", "bos_token": "<BOS_TOKEN>", "eos_token": "<|END_OF_TURN_TOKEN|>"}},
	"GPTNeoXTokenizer": {template: true, tokens: map[string]string{
		"unk_token": "<|endoftext|>", "bos_token": "<|endoftext|>", "eos_token": "<|endoftext|>"}},
	"GPT2Tokenizer": {tokens: map[string]string{
		"unk_token": "<|endoftext|>", "bos_token": "<|endoftext|>", "eos_token": "<|endoftext|>"}},
	"Qwen2Tokenizer":   qwenFamily,
	"Qwen3_5Tokenizer": qwenFamily,
	"MPNetTokenizer": {bert: true, tokens: map[string]string{
		"unk_token": "[UNK]", "bos_token": "<s>", "eos_token": "</s>", "sep_token": "</s>", "cls_token": "<s>", "pad_token": "<pad>",
		"mask_token": "<mask>"}},
	"T5Tokenizer": {tokens: map[string]string{
		"unk_token": "<unk>", "eos_token": "</s>", "pad_token": "<pad>"}},
	"RobertaTokenizer":    robertaFamily,
	"XLMRobertaTokenizer": robertaFamily,
}
