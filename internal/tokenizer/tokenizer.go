package tokenizer

import (
	"strings"
	"sync/atomic"
)

// Tokenizer turns text into ids and back. It is safe for concurrent use.
type Tokenizer struct {
	tokens []token          // indexed by id; an unused id has a token without a name
	ids    map[string]int32 // ids of added and byte-level tokens, by decoded text
	names  map[string]int   // ids of the vocabulary, by name in the file

	keepInvalidUTF8 bool // invalid UTF-8 is encoded unchanged (ByteLevel)
	added           [2]matcher
	normalizers     []normalizer
	preTokenizers   []preTokenizer
	model           model
	chunker         chunker  // the model, if it can encode a word in chunks
	template        template // special tokens for one text and for two
	startDecoder    startDecoder

	special      map[string]int32 // ids by role, such as "eos_token"
	stopTokens   []int32
	chatTemplate string
	source       []byte  // content of tokenizer.json
	config       *config // the other files

	err   atomic.Pointer[error] // set when a text first exceeds a limit on time or memory
	words wordCaches
}

type token struct {
	name    string // spelling in the file
	text    string // input of the decoder: raw bytes for a ByteLevel decoder
	special bool
	added   bool
}

// VocabSize returns the largest id plus one.
func (t *Tokenizer) VocabSize() int { return len(t.tokens) }

// ID returns the id of a token by its text, such as "<|endoftext|>" or " the", or by its name in
// the file, such as "Ġthe" or "##ing".
func (t *Tokenizer) ID(text string) (int32, bool) {
	if id, ok := t.ids[text]; ok {
		return id, true
	}
	id, ok := t.names[text]
	return int32(id), ok
}

// Token returns a token's name in the file, such as "Ġthe", "##ing", "▁the" or "<0x0A>". It
// returns "" for an unused id.
func (t *Tokenizer) Token(id int32) string {
	if !t.has(id) {
		return ""
	}
	return t.tokens[id].name
}

// IsAdded reports whether a token is one of the added_tokens of tokenizer.json, special or not.
func (t *Tokenizer) IsAdded(id int32) bool { return t.has(id) && t.tokens[id].added }

// IsSpecial reports whether an id belongs to a special token, which DecodeText omits.
func (t *Tokenizer) IsSpecial(id int32) bool { return t.has(id) && t.tokens[id].special }

func (t *Tokenizer) has(id int32) bool { return id >= 0 && int(id) < len(t.tokens) }

// chunker is a model that can cut a word into chunks and encode each alone, without changing the ids. This matters
// for tokenizers such as Llama 2's, which treat a whole text as one word: that word would hardly ever be found in
// the cache, but its chunks are.
type chunker interface {
	// firstChunk returns the length of the first chunk: 1 to len(word).
	firstChunk(word string) int
}

// encodeWord appends the ids of one word, in chunks if the model supports it.
func (t *Tokenizer) encodeWord(cache *wordCache, word string, dst []int32) []int32 {
	if word == "" {
		return dst
	}
	if t.chunker == nil {
		return cache.encode(t.model, word, dst)
	}

	for word != "" {
		n := t.chunker.firstChunk(word)
		dst = cache.encode(t.model, word[:n], dst)
		word = word[n:]
	}
	return dst
}

// Decode returns the text of ids, including special tokens. It ignores ids outside the
// vocabulary. With byte-level tokens the text can be invalid UTF-8.
func (t *Tokenizer) Decode(ids []int32) string { return t.decode(ids, false) }

// DecodeText returns the text of ids without the special tokens.
func (t *Tokenizer) DecodeText(ids []int32) string { return t.decode(ids, true) }

func (t *Tokenizer) decode(ids []int32, skipSpecial bool) string {
	defer t.recoverLimit()

	var b strings.Builder
	step := t.startDecoder(func(text string) { b.WriteString(text) })
	for _, id := range ids {
		if piece, ok := t.piece(id, skipSpecial); ok {
			step.push(piece)
		}
	}
	step.end()

	return b.String()
}

// piece returns the decoder's input for an id, and false if the id is ignored.
func (t *Tokenizer) piece(id int32, skipSpecial bool) (string, bool) {
	if !t.has(id) || t.tokens[id].name == "" {
		return "", false
	}
	if skipSpecial && t.tokens[id].special {
		return "", false
	}
	return t.tokens[id].text, true
}
