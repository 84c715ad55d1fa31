// Package terminal keeps text from controlling the terminal that shows it. Labels, file names, a model's answers and other
// machines' logs may have characters that move the cursor, clear the screen or reverse a line.
//
// The commands print everything through a Writer, so no other code escapes its messages. Only code that measures text, or mixes
// it with colors, calls Escape itself. Escaping a text twice changes nothing.
package terminal

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

// IsControl reports whether a terminal may obey a character instead of showing it: C0, DEL, C1, and the embeddings, overrides
// and isolates of bidirectional text. The marks and joiners that Arabic, Persian and emoji need are ordinary text.
func IsControl(r rune) bool {
	isMark := r == '\u061c' || r == '\u200e' || r == '\u200f'
	return unicode.IsControl(r) || (unicode.Is(unicode.Bidi_Control, r) && !isMark)
}

// Escape makes the control characters of a text visible, except for newlines and tabs. Those below the space become their
// pictures, such as ␛, and a byte that is not UTF-8 is written as \xff. The others are written as \u202e, so that JSON, which may
// have them in its strings, keeps its value.
func Escape(text string) string { return escape(text, "\n\t") }

// EscapeLine is like Escape, but also replaces newlines and tabs. It is for text that must stay in one line or cell.
func EscapeLine(text string) string { return escape(text, "") }

func escape(text, kept string) string {
	var b strings.Builder
	b.Grow(len(text))

	for text != "" {
		r, size := utf8.DecodeRuneInString(text)
		switch {
		case r == utf8.RuneError && size == 1:
			fmt.Fprintf(&b, `\x%02x`, text[0])
		case !IsControl(r), strings.ContainsRune(kept, r):
			b.WriteString(text[:size])
		case r < ' ':
			b.WriteRune('␀' + r)
		default:
			fmt.Fprintf(&b, `\u%04x`, r)
		}
		text = text[size:]
	}
	return b.String()
}

// Writer applies Escape to all that is written to it. It is safe for concurrent use.
type Writer struct {
	out io.Writer

	mu      sync.Mutex
	partial string // the first bytes of a character, which the next write may complete
}

// NewWriter returns a Writer that writes to out. Call Flush after the last write.
func NewWriter(out io.Writer) *Writer { return &Writer{out: out} }

// Write writes at once, except for an incomplete character at the end of p.
func (w *Writer) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	text := w.partial + string(p)
	end := len(text)
	for i := max(0, end-utf8.UTFMax+1); i < end; i++ {
		if !utf8.FullRuneInString(text[i:]) {
			end = i
		}
	}
	w.partial = text[end:]

	if _, err := io.WriteString(w.out, Escape(text[:end])); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Flush writes the bytes of a character that was never completed.
func (w *Writer) Flush() error {
	w.mu.Lock()
	defer w.mu.Unlock()

	if w.partial == "" {
		return nil
	}
	_, err := io.WriteString(w.out, Escape(w.partial))
	w.partial = ""
	return err
}

// Raw returns the destination of a Writer, and any other writer unchanged. It is for the program's own escape sequences, and for
// data that another program reads.
func Raw(w io.Writer) io.Writer {
	if escaping, ok := w.(*Writer); ok {
		return escaping.out
	}
	return w
}
