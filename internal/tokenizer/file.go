package tokenizer

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"carillon/internal/bounded"
)

// FileName is the tokenizer's file in a Hugging Face directory.
const FileName = "tokenizer.json"

// Open reads the tokenizer of a Hugging Face directory: tokenizer.json, else the SentencePiece model tokenizer.model
// or spiece.model, else the files of a slow tokenizer. It also reads tokenizer_config.json, special_tokens_map.json,
// config.json and the chat template, if they exist. These name the special tokens, and can override some options.
//
// The special tokens depend on the tokenizer's class, which old files do not name. class is the default for
// such files, for example "BertTokenizer", or "" if it is unknown. model.OpenTokenizer supplies it.
func Open(dir, class string) (*Tokenizer, error) {
	src, err := findSource(dir, class)
	if err != nil {
		return nil, err
	}

	c, err := readConfig(dir, class)
	if err != nil {
		return nil, err
	}

	f, err := parseFile(src.data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", src.path, err)
	}

	c.model = src.specialTokens
	if err := c.applyTo(f); err != nil {
		return nil, err
	}

	t, err := f.build()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", src.path, err)
	}

	t.source = src.data
	t.config = c
	t.chatTemplate = c.chat
	err = c.setSpecialTokens(t)
	return t, err
}

// VocabularyFiles returns the names of the files that can hold a vocabulary. A tokenizer needs one of them.
func VocabularyFiles() []string {
	return append([]string{FileName, bertVocab, bpeMerges}, sentencePieceNames...)
}

// sourceFile is a tokenizer.json that was read from a directory, or converted from other files in it.
type sourceFile struct {
	path          string // the file to name in errors
	data          []byte
	specialTokens map[string]string // special tokens of a SentencePiece model, such as "bos_token": "<s>"; else nil
}

// findSource returns a directory's tokenizer.json. If there is none, it converts the SentencePiece model, or the
// vocabulary files of one of transformers' slow (pure Python) tokenizers.
func findSource(dir, class string) (sourceFile, error) {
	path := filepath.Join(dir, FileName)
	data, err := bounded.ReadFile(path, maxFile)
	if err == nil {
		return sourceFile{path: path, data: data}, nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return sourceFile{}, openError(dir, err)
	}

	for _, name := range sentencePieceNames {
		modelPath := filepath.Join(dir, name)
		if _, err := os.Stat(modelPath); err == nil {
			data, specialTokens, err := sentencePieceFile(modelPath, class)
			return sourceFile{path: modelPath, data: data, specialTokens: specialTokens}, err
		}
	}

	if hasSlowFiles(dir) {
		var c tokenizerConfig
		if err := bounded.ReadOptionalConfig(filepath.Join(dir, "tokenizer_config.json"), &c); err != nil {
			return sourceFile{}, err
		}
		data, err := slowFile(dir, cmp.Or(c.Class, class))
		return sourceFile{path: path, data: data}, err
	}

	return sourceFile{}, openError(dir, fmt.Errorf("%s has no %s, %s; copy the tokenizer's files from the original model, "+
		"or write them with tokenizer.save_pretrained", dir, FileName, strings.Join(sentencePieceNames, " or ")))
}

// openError wraps the reason why dir has no readable tokenizer. If dir itself is the problem, it reports that instead.
func openError(dir string, reason error) error {
	if _, err := os.Stat(dir); err != nil {
		return fmt.Errorf("open tokenizer: %w", err)
	}
	return fmt.Errorf("open tokenizer: %w", reason)
}

func parseFile(data []byte) (*file, error) {
	f := new(file)
	if err := unmarshalStrict(data, f); err != nil {
		return nil, err
	}

	if m := f.Model; m != nil {
		m.Type = cmp.Or(m.Type, m.olderType())
	}
	return f, nil
}

// file is a tokenizer.json.
type file struct {
	Version       json.RawMessage `json:"version"`
	Truncation    json.RawMessage `json:"truncation"` // ignored
	Padding       json.RawMessage `json:"padding"`    // ignored
	AddedTokens   []fileAdded     `json:"added_tokens"`
	Normalizer    *component      `json:"normalizer"`
	PreTokenizer  *component      `json:"pre_tokenizer"`
	PostProcessor *component      `json:"post_processor"`
	Decoder       *component      `json:"decoder"`
	Model         *fileModel      `json:"model"`
}

type fileAdded struct {
	ID         int    `json:"id"`
	Content    string `json:"content"`
	SingleWord bool   `json:"single_word"`
	LStrip     bool   `json:"lstrip"`
	RStrip     bool   `json:"rstrip"`
	Normalized bool   `json:"normalized"`
	Special    bool   `json:"special"`
}

// fileMerge is written "a b" in older files, ["a", "b"] in newer ones.
type fileMerge [2]string

func (m *fileMerge) UnmarshalJSON(data []byte) error {
	var list []string
	if data[0] == '"' {
		var s string
		if err := json.Unmarshal(data, &s); err != nil {
			return err
		}
		list = strings.Split(s, " ")
	} else if err := json.Unmarshal(data, &list); err != nil {
		return err
	}

	if len(list) != 2 {
		return fmt.Errorf("merge %s: expected two tokens, %q or [%q, %q]", data, "a b", "a", "b")
	}
	*m = fileMerge(list)
	return nil
}

// unmarshalStrict decodes JSON into v, and rejects keys for which v has no field.
func unmarshalStrict(data []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		if name, ok := strings.CutPrefix(err.Error(), "json: unknown field "); ok {
			return fmt.Errorf("option %s is not supported", name)
		}
		// The decoder's message does not say where the problem is. Decode again with bounded.Unmarshal, whose message does.
		return bounded.Unmarshal(data, v)
	}

	// The decoder ignores trailing data, but bounded.Unmarshal reports it.
	if len(bytes.TrimSpace(data[d.InputOffset():])) > 0 {
		return bounded.Unmarshal(data, v)
	}

	return nil
}
