package tokenizer

import (
	"unicode"
	"unicode/utf8"
)

// whole is a splitter that does not split: it treats the entire text as one word.
func whole(text string) int { return len(text) }

// gpt2 returns the length in bytes of the first word of text. It gives the same result as GPT-2's regular
// expression, but faster:
//
//	's|'t|'re|'ve|'m|'ll|'d| ?\p{L}+| ?\p{N}+| ?[^\s\p{L}\p{N}]+|\s+(?!\S)|\s+
//
// A byte that is not valid UTF-8 counts as neither letter, number nor space.
func gpt2(text string) int {
	if n := contraction(text); n > 0 {
		return n
	}

	kind, n := kindAt(text)
	if kind == space {
		return spaces(text, n)
	}
	return run(text, n, kind)
}

// kind is a rune's class in GPT-2's expression.
type kind uint8

const (
	sign kind = iota // neither letter, number nor space
	letter
	number
	space
)

// kindAt returns the kind and the length of the first rune of text.
func kindAt(text string) (kind, int) {
	c := text[0]
	if c < utf8.RuneSelf {
		return ascii[c], 1
	}
	r, n := utf8.DecodeRuneInString(text)
	return kindOf(r), n
}

func kindOf(r rune) kind {
	switch {
	case isNewer16(r):
		return sign
	case unicode.IsLetter(r):
		return letter
	case unicode.IsNumber(r):
		return number
	case unicode.IsSpace(r):
		return space
	}
	return sign
}

var ascii = func() (table [utf8.RuneSelf]kind) {
	for c := range table {
		table[c] = kindOf(rune(c))
	}
	return
}()

// contraction returns the length of an English contraction such as 're at the start of text,
// or 0.
func contraction(text string) int {
	if text[0] != '\'' || len(text) < 2 {
		return 0
	}

	switch text[1] {
	case 's', 't', 'm', 'd':
		return 2
	}

	if len(text) > 2 {
		switch text[1:3] {
		case "re", "ve", "ll":
			return 3
		}
	}
	return 0
}

// run skips the runes of kind k at the start of text[n:], and returns the offset in text after the last of them.
func run(text string, n int, k kind) int {
	for n < len(text) {
		next, size := kindAt(text[n:])
		if next != k {
			break
		}
		n += size
	}
	return n
}

// spaces returns the length of the first word of a text that starts with a white space rune of n bytes. If other
// text follows a run of white space, the run's last rune is split off. An ASCII space then joins the next word, so
// "   a" becomes "  ", " a". Other white space stands alone, so "\n\na" becomes "\n", "\n", "a".
func spaces(text string, n int) int {
	end := n
	last := 0 // start of the run's last space
	for end < len(text) {
		k, size := kindAt(text[end:])
		if k != space {
			break
		}
		last = end
		end += size
	}

	switch {
	case end == len(text): // \s+(?!\S)
		return end
	case last > 0: // \s+(?!\S) matches all but the last space
		return last
	case text[0] == ' ': // a single space before another character
		k, size := kindAt(text[1:])
		return run(text, 1+size, k)
	}
	return end // \s+
}
