package terminal

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"
)

var examples = []struct{ text, want string }{
	{"plain, 日本語\n\tand \ufffd", "plain, 日本語\n\tand \ufffd"},
	{"\x1b[2J\a\r\b\x00", "␛[2J␇␍␈␀"},
	{"\x7f\u009b2J", `\u007f\u009b2J`},
	{"\u202eabc\u202c\u2066", `\u202eabc\u202c\u2066`},
	{"\x9b2J \xff \xe2\x80", `\x9b2J \xff \xe2\x80`},
	{"می\u200cروم\u200f 👩\u200d💻", "می\u200cروم\u200f 👩\u200d💻"},
}

func TestEscape(t *testing.T) {
	for _, tt := range examples {
		if got := Escape(tt.text); got != tt.want {
			t.Errorf("Escape(%q) = %q, want %q", tt.text, got, tt.want)
		}
	}

	if got := EscapeLine("a\tb\n\x1b"); got != "a␉b␊␛" {
		t.Errorf("EscapeLine gives %q", got)
	}
}

func FuzzWriter(f *testing.F) {
	for _, tt := range examples {
		f.Add(tt.text)
	}

	f.Fuzz(func(t *testing.T, text string) {
		var b strings.Builder
		w := NewWriter(&b)
		for _, c := range []byte(text) {
			if n, err := w.Write([]byte{c}); n != 1 || err != nil {
				t.Fatal(n, err)
			}
		}
		if err := w.Flush(); err != nil {
			t.Fatal(err)
		}

		got := b.String()
		if got != Escape(text) || got != Escape(got) {
			t.Errorf("%q, written byte by byte, gives %q, and at once %q", text, got, Escape(text))
		}
		if line := EscapeLine(text); !utf8.ValidString(line) || strings.ContainsFunc(line, IsControl) {
			t.Errorf("%q gives the line %q", text, line)
		}

		encoded, _ := json.Marshal(text)
		var decoded string
		if err := json.Unmarshal([]byte(Escape(string(encoded))), &decoded); err != nil || decoded != string([]rune(text)) {
			t.Errorf("the JSON of %q has become %q, %v", text, decoded, err)
		}
	})
}
