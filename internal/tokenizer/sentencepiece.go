package tokenizer

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"carillon/internal/bounded"
)

// sentencePieceNames are the file names of SentencePiece models. They are read only if there is
// no tokenizer.json.
var sentencePieceNames = []string{"tokenizer.model", "spiece.model"}

// sentencePieceFile converts a SentencePiece model to a tokenizer.json. It also returns the
// special tokens by role ("eos_token").
//
// The model does not contain everything: the tokens before and after a text and the extra
// tokens depend on the tokenizer's class, which comes from tokenizer_config.json, or else from the argument.
// If neither names one, a BPE model is treated as Llama, and a unigram model without a BOS token as T5.
// Other classes are not supported, because each changes the ids in its own way.
func sentencePieceFile(path, class string) ([]byte, map[string]string, error) {
	data, err := bounded.ReadFile(path, bounded.SentencePiece)
	if err != nil {
		return nil, nil, fmt.Errorf("open tokenizer: %w", err)
	}
	m, err := parseSP(data)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", path, err)
	}

	c, err := readSPConfig(filepath.Dir(path))
	if err != nil {
		return nil, nil, err
	}
	c.fallbackClass = class

	f, err := m.file(c)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", path, err)
	}
	return f.json(), m.specials(), nil
}

// spConfig holds the settings in the files beside a model. Missing and null settings have the
// default of the class.
type spConfig struct {
	Class         string               `json:"tokenizer_class"`
	Legacy        *bool                `json:"legacy"`
	AddBOS        *bool                `json:"add_bos_token"`
	AddEOS        *bool                `json:"add_eos_token"`
	PrefixSpace   *bool                `json:"add_prefix_space"`
	ExtraIDs      *int                 `json:"extra_ids"`
	BOS           json.RawMessage      `json:"bos_token"`
	EOS           json.RawMessage      `json:"eos_token"`
	Added         map[string]fileAdded `json:"added_tokens_decoder"` // keyed by token id
	modelType     string               // model_type of config.json
	fallbackClass string               // class to use if Class is empty
}

func readSPConfig(dir string) (spConfig, error) {
	var c spConfig
	if err := bounded.ReadOptionalConfig(filepath.Join(dir, "tokenizer_config.json"), &c); err != nil {
		return c, err
	}

	var model struct {
		Type string `json:"model_type"`
	}
	if err := bounded.ReadOptionalConfig(filepath.Join(dir, "config.json"), &model); err != nil {
		return c, err
	}
	c.modelType = model.Type

	// Older directories list their added tokens only in added_tokens.json. That file lacks options such as lstrip,
	// which decide how a token is matched in a text, so refuse the directory instead of guessing them.
	old := filepath.Join(dir, "added_tokens.json")
	if _, err := os.Stat(old); err == nil && c.Added == nil {
		return c, fmt.Errorf("%s is not supported without a tokenizer.json; expected added_tokens_decoder in tokenizer_config.json", old)
	}
	return c, nil
}

// file converts the SentencePiece model to a tokenizer.json, as transformers does for the tokenizer's class.
func (m *spModel) file(c spConfig) (*spFile, error) {
	class, err := m.class(c)
	if err != nil {
		return nil, err
	}
	if class == classT5 {
		return m.t5(c)
	}
	return m.llama(c)
}

// Tokenizer classes of transformers.
const (
	classLlama = "LlamaTokenizer"
	classT5    = "T5Tokenizer"
)

func (m *spModel) class(c spConfig) (string, error) {
	class := strings.TrimSuffix(c.Class, "Fast")
	switch {
	case class == classLlama || class == classT5:
		return class, nil
	case class != "" && class != "PreTrainedTokenizer":
		return "", unsupportedError("tokenizer_class", c.Class, "LlamaTokenizer or T5Tokenizer, or a tokenizer.json")
	case c.fallbackClass == classLlama || c.fallbackClass == classT5:
		return c.fallbackClass, nil
	case c.modelType != "":
		return "", unsupportedError("a SentencePiece model for model_type", c.modelType,
			"llama, mistral, mixtral, t5 or mt5, or a tokenizer.json")
	case m.trainer.model == spBPE:
		return classLlama, nil
	case m.trainer.bos < 0:
		return classT5, nil
	}
	return "", errors.New(
		"unigram model of unknown class; expected tokenizer_class T5Tokenizer in tokenizer_config.json, or a tokenizer.json")
}

// specials returns the model's special tokens by role.
func (m *spModel) specials() map[string]string {
	ids := map[string]int32{
		"unk_token": m.trainer.unk,
		"bos_token": m.trainer.bos,
		"eos_token": m.trainer.eos,
		"pad_token": m.trainer.pad,
	}

	names := map[string]string{}
	for name, id := range ids {
		exists := id >= 0 && int(id) < len(m.pieces)
		if exists && (m.pieces[id].kind == spControl || id == m.trainer.unk) {
			names[name] = m.pieces[id].text
		}
	}
	return names
}

// object is a JSON object.
type object map[string]any

// spFile is a tokenizer.json made from a SentencePiece model.
type spFile struct {
	Version       string      `json:"version"`
	Truncation    any         `json:"truncation"`
	Padding       any         `json:"padding"`
	Added         []fileAdded `json:"added_tokens"`
	Normalizer    object      `json:"normalizer"`
	PreTokenizer  object      `json:"pre_tokenizer"`
	PostProcessor object      `json:"post_processor"`
	Decoder       object      `json:"decoder"`
	Model         any         `json:"model"`
}

func (f *spFile) json() []byte {
	f.Version = "1.0"
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")

	// Encoding cannot fail, because the file holds only strings and finite numbers.
	_ = e.Encode(f)
	return b.Bytes()
}

// tokenTextOr returns the text of a token in a configuration, or def if there is none.
func tokenTextOr(raw json.RawMessage, def string) string {
	return cmp.Or(tokenText(raw), def)
}
