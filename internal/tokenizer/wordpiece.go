package tokenizer

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// wordPiece is BERT's model: the first token is the longest one at the start of the word, the
// next one the longest at the start of the rest that can continue a word ("##ing"), and so on.
// If there is no such token, or the word is too long, the word becomes the unknown token.
type wordPiece struct {
	starts     *trie // tokens that start a word
	continuing *trie // tokens that continue a word, without their prefix
	unknown    int32
	maxChars   int
}

func newWordPiece(f *fileModel) (model, error) {
	if f.UnkToken == nil || f.ContinuingSubwordPrefix == nil || f.MaxInputCharsPerWord == nil {
		return nil, errors.New("model: WordPiece needs unk_token, continuing_subword_prefix and max_input_chars_per_word")
	}
	unknown, ok := f.Vocab.ids[*f.UnkToken]
	if !ok {
		return nil, fmt.Errorf("model.unk_token: %q is not in model.vocab", *f.UnkToken)
	}

	continuing := map[string]int{}
	for name, id := range f.Vocab.ids {
		if rest, ok := strings.CutPrefix(name, *f.ContinuingSubwordPrefix); ok {
			continuing[rest] = id
		}
	}

	return &wordPiece{
		starts:     newTrie(f.Vocab.ids),
		continuing: newTrie(continuing),
		unknown:    int32(unknown),
		maxChars:   *f.MaxInputCharsPerWord,
	}, nil
}

func (m *wordPiece) encode(word string, dst []int32) []int32 {
	from := len(dst)
	if utf8.RuneCountInString(word) > m.maxChars {
		return append(dst, m.unknown)
	}

	tokens := m.starts
	for len(word) > 0 {
		id, n := tokens.longest(word)
		if n == 0 {
			return append(dst[:from], m.unknown)
		}
		dst = append(dst, id)
		word = word[n:]
		tokens = m.continuing
	}
	return dst
}
