package texttable

import "testing"

func TestAlign(t *testing.T) {
	for _, c := range []struct{ name, text, want string }{
		{"no text", "", ""},
		{"columns", "a\tbbb\tc\naaa\tb\tc\n", "a    bbb  c\naaa  b    c\n"},
		{"an empty cell", "a\tb\n\tc", "a  b\n   c"},
		{"a last cell widens no column", "a\ta long remark\na\tb\tc\n", "a  a long remark\na  b  c\n"},
		{"a line without tabs ends the table", "aaa\tb\ntitle\na\tb\n", "aaa  b\ntitle\na  b\n"},
		{"wide characters", "日本\ta\nb\tc\n", "日本  a\nb     c\n"},
	} {
		if got := Align(c.text); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestBordered(t *testing.T) {
	const want = `┌───────┬──────────┐
│ class │ examples │
├───────┼──────────┤
│ good  │       15 │
│ bad   │        0 │
└───────┴──────────┘`

	columns := []Column{{Heading: "class"}, {Heading: "examples", AlignRight: true}}
	rows := [][]string{{"good", "15"}, {"bad", "0"}}
	if got := Bordered(columns, rows); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestWrapKeepsWordsWhole(t *testing.T) {
	const want = "one two\n  three\n  /a/very/long/path\n  a   b"
	if got := Wrap("one two three /a/very/long/path\n  a   b", 10); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
