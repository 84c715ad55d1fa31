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
	"reflect"
	"strings"

	"carillon/internal/bounded"
)

// FileName is the tokenizer's file in a Hugging Face directory.
const FileName = "tokenizer.json"

// Open reads the tokenizer of a Hugging Face directory: tokenizer.json, else the SentencePiece
// model tokenizer.model or spiece.model, else the files of a slow tokenizer. It also reads tokenizer_config.json,
// special_tokens_map.json, config.json and the chat template, if they exist: see config.
//
// Old files do not name the tokenizer's class, on which the special tokens depend. Then it is
// class, such as "BertTokenizer", or unknown if that is "". model.OpenTokenizer knows it.
func Open(dir, class string) (*Tokenizer, error) {
	path, data, names, err := find(dir, class)
	if err != nil {
		return nil, err
	}
	c, err := readConfig(dir, class)
	if err != nil {
		return nil, err
	}
	f, err := parseFile(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	c.model = names
	if err := c.applyTo(f); err != nil {
		return nil, err
	}
	t, err := f.build()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	t.source = data
	t.chatTemplate = c.chat
	return t, c.name(t)
}

// VocabularyFiles returns the names of the files of which a tokenizer needs one.
func VocabularyFiles() []string {
	return append([]string{FileName, bertVocab, bpeMerges}, sentencePieceNames...)
}

// find returns the content of a directory's tokenizer.json. If there is none, it converts the
// SentencePiece model and also returns the model's special tokens by role.
func find(dir, class string) (path string, data []byte, names map[string]string, err error) {
	path = filepath.Join(dir, FileName)
	data, err = bounded.ReadFile(path, maxFile)
	if err == nil {
		return path, data, nil, nil
	}
	for _, name := range sentencePieceNames {
		other := filepath.Join(dir, name)
		if _, missing := os.Stat(other); errors.Is(err, fs.ErrNotExist) && missing == nil {
			data, names, err = sentencePieceFile(other, class)
			return other, data, names, err
		}
	}
	if errors.Is(err, fs.ErrNotExist) && hasSlowFiles(dir) {
		var c tokenizerConfig
		if err := readJSON(filepath.Join(dir, "tokenizer_config.json"), &c); err != nil {
			return path, nil, nil, err
		}
		data, err := slowFile(dir, cmp.Or(c.Class, class))
		return path, data, nil, err
	}
	if _, missing := os.Stat(dir); missing != nil {
		err = missing
	} else if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%s has no %s, %s", dir, FileName, strings.Join(sentencePieceNames, " or "))
	}
	return path, nil, nil, fmt.Errorf("open tokenizer: %w", err)
}

func parseFile(data []byte) (*file, error) {
	f := new(file)
	if err := unmarshalAll(data, f); err != nil {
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

// unmarshalAll is unmarshal, but returns an error for a key without a field in v.
func unmarshalAll(data []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	err := d.Decode(v)
	if err != nil {
		if name, ok := strings.CutPrefix(err.Error(), "json: unknown field "); ok {
			return fmt.Errorf("option %s is not supported", name)
		}
	}
	if err != nil || len(bytes.TrimSpace(data[d.InputOffset():])) > 0 {
		return unmarshal(data, v) // its error has the position
	}
	return nil
}

// unmarshal is json.Unmarshal with errors that contain the position.
func unmarshal(data []byte, v any) error {
	err := json.Unmarshal(data, v)
	var syntax *json.SyntaxError
	var kind *json.UnmarshalTypeError
	switch {
	case errors.As(err, &syntax):
		if int(syntax.Offset) >= len(data) {
			return fmt.Errorf("truncated: the JSON is incomplete after %d bytes", len(data))
		}
		return fmt.Errorf("byte %d: %w", syntax.Offset, err)
	case errors.As(err, &kind) && kind.Field == "":
		return fmt.Errorf("a JSON %s, expected an object", kind.Value)
	case errors.As(err, &kind):
		return fmt.Errorf("byte %d: field %q is a JSON %s, expected %s", kind.Offset, kind.Field, kind.Value, inWords(kind.Type))
	}
	return err
}

// inWords describes the JSON value for a Go type.
func inWords(t reflect.Type) string {
	switch t.Kind() {
	case reflect.Bool:
		return "true or false"
	case reflect.String:
		return "a string"
	case reflect.Int:
		return "an integer"
	case reflect.Slice:
		return "a list"
	}
	return "an object"
}
