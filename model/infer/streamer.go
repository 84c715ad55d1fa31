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
	stopTokens []int32 // they have no text
	stops      []string
	onText     func(text string) // gets what is emitted; may be nil
	pending    string            // decoded, not yet emitted
	text       strings.Builder   // emitted
	tokens     int               // pushed
	stopped    bool              // by a stop string

	reasoning   strings.Builder   // stop strings do not apply to it
	onReasoning func(text string) // may be nil
}

// push adds the next token.
func (s *textStreamer) push(token int32) {
	s.tokens++
	if !slices.Contains(s.stopTokens, token) {
		s.add(s.decoder.Push(token))
	}
}

// add adds a piece of the reasoning, and then one of the text.
func (s *textStreamer) add(reasoning, text string) {
	s.reasoning.WriteString(reasoning)
	if reasoning != "" && s.onReasoning != nil {
		s.onReasoning(reasoning)
	}

	s.addText(text)
}

// addText adds text, and emits what is final.
func (s *textStreamer) addText(text string) {
	if s.stopped {
		return
	}
	s.pending += text
	final, found := cutAtStop(s.pending, s.stops)
	s.stopped = found
	if !found {
		final = s.pending[:len(s.pending)-s.partialStop()]
	}
	s.emit(final)
}

// partialStop returns the length of the longest end of pending that may start a stop
// string.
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

// emit emits text, which is the start of pending.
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
func cutAtStop(text string, stops []string) (rest string, found bool) {
	at := len(text)
	for _, stop := range stops {
		if i := strings.Index(text, stop); i >= 0 && i < at {
			at = i
			found = true
		}
	}
	return text[:at], found
}
