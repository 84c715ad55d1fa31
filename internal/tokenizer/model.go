package tokenizer

import (
	"encoding/json"
	"errors"
	"fmt"

	"carillon/internal/bounded"
)

// model turns one word, after normalization and pre-tokenization, into ids, which encode
// appends to dst. The word is not empty. It is valid UTF-8, except for byte-level BPE. encode
// must be safe for concurrent use. It needs no cache: the Tokenizer caches the ids of words of
// up to longWord bytes.
type model interface {
	encode(word string, dst []int32) []int32
}

// newModel creates the model that f describes. isByteBPE selects byte-level BPE instead of BPE over characters.
func newModel(f *fileModel, isByteBPE bool) (model, error) {
	switch {
	case f.Dropout != nil && *f.Dropout != 0:
		return nil, fmt.Errorf(`model option "dropout" %v is not supported: ids must not be random`, *f.Dropout)
	case f.Type == "BPE" && isByteBPE:
		return newByteBPE(f)
	case f.Type == "BPE":
		return newCharBPE(f)
	case f.Type == "WordPiece":
		return newWordPiece(f)
	case f.Type == "Unigram":
		return newUnigram(f)
	}
	return nil, unsupportedError("model", f.Type, "BPE, WordPiece or Unigram")
}

// fileModel is the "model" object of a tokenizer.json, with the fields of all types.
type fileModel struct {
	Type                    string      `json:"type"` // missing in older files, and then inferred from the other fields
	Vocab                   fileVocab   `json:"vocab"`
	Merges                  []fileMerge `json:"merges"`                    // BPE
	Dropout                 *float64    `json:"dropout"`                   // BPE
	UnkToken                *string     `json:"unk_token"`                 // BPE, WordPiece
	ContinuingSubwordPrefix *string     `json:"continuing_subword_prefix"` // BPE, WordPiece
	EndOfWordSuffix         *string     `json:"end_of_word_suffix"`        // BPE
	FuseUnk                 bool        `json:"fuse_unk"`                  // BPE
	ByteFallback            bool        `json:"byte_fallback"`             // BPE, Unigram
	IgnoreMerges            bool        `json:"ignore_merges"`             // BPE
	MaxInputCharsPerWord    *int        `json:"max_input_chars_per_word"`  // WordPiece
	UnkID                   *int        `json:"unk_id"`                    // Unigram
}

// olderType infers the type of a model whose file does not name it, as with BERT, RoBERTa, GPT-2 and T5 on
// the Hugging Face Hub. Like the tokenizers library, it takes the first type that the fields fit.
func (f *fileModel) olderType() string {
	switch {
	case f.Vocab.pieces != nil:
		return "Unigram"
	case f.Merges == nil:
		return "WordPiece"
	}
	return "BPE"
}

// fileVocab is the vocabulary of a tokenizer.json. BPE and WordPiece write it as an object that maps tokens to ids.
// Unigram writes a list of [piece, score], in which a piece's index is its id. The field ids is set in both cases.
type fileVocab struct {
	ids    map[string]int
	pieces []filePiece
}

type filePiece struct {
	name  string
	score float64
}

func (v *fileVocab) UnmarshalJSON(data []byte) error {
	if data[0] != '[' {
		return withFieldName("model.vocab", json.Unmarshal(data, &v.ids))
	}

	if err := json.Unmarshal(data, &v.pieces); err != nil {
		return err
	}

	v.ids = make(map[string]int, len(v.pieces))
	for id, p := range v.pieces {
		if first, ok := v.ids[p.name]; ok {
			return fmt.Errorf("model.vocab: piece %q occurs twice, at %d and %d", p.name, first, id)
		}
		v.ids[p.name] = id
	}
	return nil
}

// UnmarshalJSON parses ["piece", score].
func (p *filePiece) UnmarshalJSON(data []byte) error {
	var list []json.RawMessage
	if err := json.Unmarshal(data, &list); err != nil || len(list) != 2 {
		return fmt.Errorf("model.vocab: piece %.80s: expected [\"piece\", score]", data)
	}

	nameErr := json.Unmarshal(list[0], &p.name)
	score, isNumber := parseScore(list[1])
	if nameErr != nil || !isNumber {
		return fmt.Errorf("model.vocab: piece %.80s: expected [\"piece\", score]", data)
	}

	p.score = score
	return nil
}

// withFieldName adds the field's name to a type error of encoding/json.
func withFieldName(field string, err error) error {
	if kind, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return fmt.Errorf("field %q is a JSON %s, expected %s", field, kind.Value, bounded.DescribeJSONType(kind.Type))
	}
	return err
}

// check returns an error for an id outside 0 to maxVocab-1, and for tokens that are too long.
// Only BPE tokens are exempt from the limit on a single token's length, because long ones do not slow BPE down.
func (v *fileVocab) check(isBPE bool) error {
	size := 0
	for name, id := range v.ids {
		size += len(name)
		if size > maxVocabText {
			return fmt.Errorf("model.vocab: the tokens have more than %d MiB together, the limit", maxVocabText>>20)
		}
		if !isBPE {
			if err := checkToken(name); err != nil {
				return fmt.Errorf("model.vocab: %w", err)
			}
		}
		if id < 0 || id >= maxVocab {
			return fmt.Errorf("model.vocab: token %q has id %d, expected 0 to %d", name, id, maxVocab-1)
		}
	}
	return nil
}
