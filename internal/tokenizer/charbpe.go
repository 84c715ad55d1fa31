package tokenizer

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// charBPE is BPE over characters, as in SentencePiece: it starts with one token for each character of a word.
//
// With byte_fallback, a character outside the vocabulary becomes one token for each of its bytes. Otherwise it
// becomes the unknown token, or is dropped if the model has none. With fuse_unk, adjacent unknown characters
// become a single unknown token.
type charBPE struct {
	ids              map[string]int
	merges           *mergeTable
	bytes            []int32 // id of each byte's token, such as "<0x0A>", or none; nil without byte_fallback
	unknown          int32   // id of the unknown token, or none
	fuse             bool
	ignoreMerges     bool   // ignore_merges: a word found in the vocabulary becomes that one token directly
	continuingPrefix string // prefix of each character except the word's first (continuing_subword_prefix)
	wordSuffix       string // suffix of the word's last character (end_of_word_suffix)
	splittable       bool   // cutting a word before each run of "▁" does not change its ids
}

// spaceMark is SentencePiece's character for a space.
const spaceMark = "▁"

func newCharBPE(f *fileModel) (model, error) {
	m := &charBPE{
		ids:              f.Vocab.ids,
		fuse:             f.FuseUnk,
		ignoreMerges:     f.IgnoreMerges,
		continuingPrefix: valueOr(f.ContinuingSubwordPrefix, ""),
		wordSuffix:       valueOr(f.EndOfWordSuffix, ""),
	}
	if f.ByteFallback {
		m.bytes = f.byteTokens()
	}

	if err := m.setUnknown(f.UnkToken); err != nil {
		return nil, err
	}

	var err error
	if m.merges, err = f.mergeTable(); err != nil {
		return nil, err
	}

	m.splittable = m.isSplittable(f)
	return m, nil
}

// setUnknown looks up the id of the unknown token, if the model names one. The vocabulary must contain that token,
// unless byte fallback covers all 256 bytes, in which case it is never needed.
func (m *charBPE) setUnknown(name *string) error {
	m.unknown = none
	if name == nil {
		return nil
	}

	id, ok := m.ids[*name]
	switch {
	case ok:
		m.unknown = int32(id)
	case m.bytes == nil || slices.Contains(m.bytes, none):
		return fmt.Errorf("model.unk_token: %q is not in model.vocab", *name)
	}
	return nil
}

// isSplittable reports whether a word can be cut before each run of space marks without changing its ids, so that
// "▁a▁▁b" can be encoded as "▁a" and "▁▁b". This requires that no merge crosses such a cut, and that no option
// depends on the whole word.
func (m *charBPE) isSplittable(f *fileModel) bool {
	_, hasMark := m.ids[spaceMark]
	needsWholeWord := m.ignoreMerges || m.continuingPrefix != "" || m.wordSuffix != ""
	unknownEndsInMark := strings.HasSuffix(valueOr(f.UnkToken, ""), spaceMark)
	if !hasMark || needsWholeWord || unknownEndsInMark {
		return false
	}

	return !slices.ContainsFunc(f.Merges, func(names fileMerge) bool {
		return !strings.HasSuffix(names[0], spaceMark) && strings.HasPrefix(names[1], spaceMark)
	})
}

// firstChunk returns the length of the first part of the word that can be encoded alone.
// Llama 2 does not split text into words, so a whole text arrives as one word. Its chunks recur in other
// texts, which makes their ids worth caching.
func (m *charBPE) firstChunk(word string) int {
	if !m.splittable {
		return len(word)
	}

	marks := 0
	for strings.HasPrefix(word[marks:], spaceMark) {
		marks += len(spaceMark)
	}

	if n := strings.Index(word[marks:], spaceMark); n >= 0 {
		return marks + n
	}
	return len(word)
}

func (m *charBPE) encode(word string, dst []int32) []int32 {
	if id, ok := m.ids[word]; ok && m.ignoreMerges {
		return append(dst, int32(id))
	}

	w := newChain(m.merges)
	m.split(word, w)
	return w.mergeAll(dst)
}

// split appends the initial, unmerged tokens of a word to w. An unknown token is not added at once but kept pending,
// so that with fuse_unk a run of unknown characters yields only one.
func (m *charBPE) split(word string, w *chain) {
	unknownIsPending := false
	for at := 0; at < len(word); {
		_, size := utf8.DecodeRuneInString(word[at:])
		name := m.name(word, at, at+size)
		at += size

		id, inVocab := m.ids[name]
		switch {
		case inVocab:
			if unknownIsPending {
				w.add(m.unknown)
			}
			unknownIsPending = false
			w.add(int32(id))
		case m.hasByteTokens(name):
			for i := range len(name) {
				w.add(m.bytes[name[i]])
			}
		case m.unknown != none:
			if unknownIsPending && !m.fuse {
				w.add(m.unknown)
			}
			unknownIsPending = true
		}
	}

	if unknownIsPending {
		w.add(m.unknown)
	}
}

// name returns the vocabulary's spelling of the character word[from:to]. Depending on the model's options, "a" may
// be spelled "##a" if it continues a word, or "a</w>" if it ends one.
func (m *charBPE) name(word string, from, to int) string {
	name := word[from:to]
	if from > 0 && m.continuingPrefix != "" {
		name = m.continuingPrefix + name
	}
	if to == len(word) && m.wordSuffix != "" {
		name += m.wordSuffix
	}
	return name
}

// hasByteTokens reports whether byte fallback is on, and each byte of name has a token.
func (m *charBPE) hasByteTokens(name string) bool {
	if m.bytes == nil {
		return false
	}
	for i := range len(name) {
		if m.bytes[name[i]] < 0 {
			return false
		}
	}
	return true
}
