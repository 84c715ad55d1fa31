package tokenizer

import (
	"unicode/utf8"
)

// edge says what precedes a section of text. Some tokenizers put a space or "▁" before a text, so that its first word
// is encoded like any other. They use the edge to decide which sections get that prefix.
type edge uint8

const (
	inner  edge = iota // an added token, or an earlier part of the text
	front              // nothing: it is the start of the text
	joined             // a separately encoded text that this one continues, as in EncodeAfter
)

// from returns what precedes text[i:], given that e precedes the whole text.
func (e edge) from(i int) edge {
	if i > 0 {
		return inner
	}
	return e
}

// Encode appends the ids of text to dst. It finds added tokens in the text, but does not add
// special tokens around it: see AddSpecialTokens.
func (t *Tokenizer) Encode(text string, dst []int32) []int32 {
	return t.encode(text, front, dst)
}

// EncodeAfter appends to dst the ids of a text that continues another one. Unlike Encode, it omits the space or "▁"
// that some tokenizers put before a text.
func (t *Tokenizer) EncodeAfter(text string, dst []int32) []int32 {
	return t.encode(text, joined, dst)
}

func (t *Tokenizer) encode(text string, at edge, dst []int32) []int32 {
	defer t.recoverLimit()

	if !t.keepInvalidUTF8 && !utf8.ValidString(text) {
		// The conversion replaces each invalid byte with U+FFFD.
		text = string([]rune(text))
	}
	return t.encodePass(raw, text, at, dst)
}

// Encoding makes three passes. Each pass hands the sections between the tokens that it finds to the next pass.
const (
	raw        = iota // finds added tokens in the original text
	normalized        // normalizes a section, and finds the added tokens that have the option "normalized"
	plain             // splits a section into words, and encodes them
)

// encodePass runs the given pass and all later ones on a section of text, and appends the resulting ids to dst.
func (t *Tokenizer) encodePass(pass int, text string, at edge, dst []int32) []int32 {
	if pass == plain {
		return t.preTokenize(t.preTokenizers, text, at, dst)
	}
	if pass == normalized {
		text = t.normalize(text, at)
	}

	m := &t.added[pass]
	done := 0
	for f, ok := m.find(text, 0, 0); ok; f, ok = m.find(text, done, f.next) {
		if f.from > done {
			dst = t.encodePass(pass+1, text[done:f.from], at.from(done), dst)
		}
		dst = append(dst, f.id)
		done = f.to
	}

	if done < len(text) {
		dst = t.encodePass(pass+1, text[done:], at.from(done), dst)
	}
	return dst
}

// normalize applies all normalizers to a section of text. It panics with a limitError if the text grows too much.
func (t *Tokenizer) normalize(text string, at edge) string {
	originalLen := len(text)
	for _, n := range t.normalizers {
		text = n(text, at)
		checkGrowth(originalLen, len(text))
	}
	return text
}

// preTokenize splits a section of text with each of the steps, and appends the ids of the
// words.
func (t *Tokenizer) preTokenize(steps []preTokenizer, text string, at edge, dst []int32) []int32 {
	cache := t.words.take()
	defer t.words.giveBack(cache)

	return t.encodeWords(cache, steps, text, at, dst)
}

func (t *Tokenizer) encodeWords(cache *wordCache, steps []preTokenizer, text string, at edge, dst []int32) []int32 {
	if len(steps) == 0 {
		return t.encodeWord(cache, text, dst)
	}

	s := steps[0]
	if s.rewrite != nil {
		text = s.rewrite(text, at)
	}

	if s.allWords != nil {
		for _, w := range s.allWords(text) {
			dst = t.encodeWords(cache, steps[1:], text[w[0]:w[1]], at.from(w[0]), dst)
		}
		return dst
	}

	for from := 0; from < len(text); {
		n := s.nextWord(text[from:])
		if n < 0 {
			from -= n // The next -n bytes belong to no word.
			continue
		}

		word := text[from : from+n]
		if len(steps) == 1 {
			dst = t.encodeWord(cache, word, dst)
		} else {
			dst = t.encodeWords(cache, steps[1:], word, at.from(from), dst)
		}
		from += n
	}
	return dst
}
