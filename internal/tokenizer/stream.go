package tokenizer

import "unicode/utf8"

// Stream turns ids into text while they are generated. The texts that it returns add up to the result of
// DecodeText. It holds back incomplete characters and text that a later id can still change, so Push may
// return nothing. A Stream is not safe for concurrent use.
type Stream struct {
	t       *Tokenizer
	decoder decodeStep
	text    []byte // decoded, but not yet returned
}

// Stream returns a Stream for a new text.
func (t *Tokenizer) Stream() *Stream {
	s := &Stream{t: t}
	s.begin()
	return s
}

func (s *Stream) begin() {
	s.decoder = s.t.startDecoder(func(text string) { s.text = append(s.text, text...) })
}

// Push adds the next id and returns the text that is complete now. It ignores special tokens and
// ids outside the vocabulary.
func (s *Stream) Push(id int32) string {
	defer s.t.recoverLimit()

	const skipSpecial = true
	if piece, ok := s.t.piece(id, skipSpecial); ok {
		s.decoder.push(piece)
	}
	return s.take(len(s.text) - incompleteRuneLen(s.text))
}

// Flush ends the text and returns the rest of it, which may end with an incomplete character.
// After that the Stream can be used for a new text.
func (s *Stream) Flush() string {
	defer s.t.recoverLimit()

	s.decoder.end()
	text := s.take(len(s.text))
	s.begin()
	return text
}

// take removes and returns the first n bytes of s.text.
func (s *Stream) take(n int) string {
	text := string(s.text[:n])
	s.text = append(s.text[:0], s.text[n:]...)
	return text
}

// incompleteRuneLen returns the length of an incomplete character at the end of text: 0 to 3 bytes.
func incompleteRuneLen(text []byte) int {
	for n := 1; n < utf8.UTFMax && n <= len(text); n++ {
		if end := text[len(text)-n:]; utf8.RuneStart(end[0]) {
			if utf8.FullRune(end) {
				return 0
			}
			return n
		}
	}
	return 0
}
