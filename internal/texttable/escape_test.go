package texttable

import (
	"strings"
	"testing"
)

func TestControlCharactersKeepColumnsAligned(t *testing.T) {
	if got, want := Align("\x1b[2J\ta\n\u202e\tb\n"), "␛[2J    a\n\\u202e  b\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}

	rows := [][]string{{"\x1b[2J\r", "1"}, {"\xff", "2"}}
	got := strings.Join(Plain([]Column{{Heading: "\u009b"}, {Heading: "n"}}, rows), "\n")
	if want := "\\u009b  n\n␛[2J␍   1\n\\xff    2"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
