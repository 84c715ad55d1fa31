package infer

import (
	"slices"
	"strings"

	"carillon/data/chat"
)

// textStreamer streams a text while its tokens are generated, up to the first stop
// string. It never emits part of a character, or what may turn out to be the start of a
// stop string.
type textStreamer struct {
	decoder    *chat.ReasoningParser
	stopTokens []int32           // tokens that add no text
	stops      []string          // the stop strings
	onText     func(text string) // the callback for emitted text; may be nil
	pending    string            // text that is decoded, but not yet emitted
	text       strings.Builder   // the text emitted so far
	tokens     int               // the number of tokens pushed
	stopped    bool              // whether a stop string was found

	reasoning   strings.Builder   // the reasoning so far, to which stop strings do not apply
	onReasoning func(text string) // may be nil
}

// push adds the next token.
func (s *textStreamer) push(token int32) {
	s.tokens++
	if !slices.Contains(s.stopTokens, token) {
		s.add(s.decoder.Push(token))
	}
}

// add handles the decoder's output. Reasoning is emitted at once; the answer's text is first checked for stop strings.
func (s *textStreamer) add(reasoning, text string) {
	s.reasoning.WriteString(reasoning)
	if reasoning != "" && s.onReasoning != nil {
		s.onReasoning(reasoning)
	}

	s.addText(text)
}

// addText appends text to the pending text, and emits all of it that cannot be part of a stop string.
func (s *textStreamer) addText(text string) {
	if s.stopped {
		return
	}

	s.pending += text
	if beforeStop, found := cutAtStop(s.pending, s.stops); found {
		s.stopped = true
		s.emit(beforeStop)
		return
	}

	s.emit(s.pending[:len(s.pending)-s.partialStop()])
}

// partialStop returns the length of the longest suffix of pending that is a prefix of a stop string.
func (s *textStreamer) partialStop() (n int) {
	for _, stop := range s.stops {
		for k := min(len(stop)-1, len(s.pending)); k > n; k-- {
			if strings.HasSuffix(s.pending, stop[:k]) {
				n = k
			}
		}
	}
	return n
}

// emit moves text, which must be a prefix of s.pending, to the output.
func (s *textStreamer) emit(text string) {
	s.pending = s.pending[len(text):]
	s.text.WriteString(text)
	if text != "" && s.onText != nil {
		s.onText(text)
	}
}

// finish emits the rest, and returns the full text.
func (s *textStreamer) finish() string {
	s.add(s.decoder.Flush())
	if !s.stopped {
		s.emit(s.pending)
	}
	return s.text.String()
}

// cutAtStop returns text up to the first stop string in it.
func cutAtStop(text string, stops []string) (before string, found bool) {
	at := len(text)
	for _, stop := range stops {
		if i := strings.Index(text, stop); i >= 0 && i < at {
			at = i
			found = true
		}
	}
	return text[:at], found
}
