package tokenizer

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// GPT-2's alphabet: vocabulary files write each byte as one visible character. Printable
// Latin-1 bytes stay as they are, the others become U+0100 and up in order (a space is "Ġ").

var (
	runeOfByte [256]rune
	byteOfRune = map[rune]byte{}
	byteOrder  []byte // all bytes, sorted by their runes, which is the order of their token ids
)

func init() {
	visible := func(c int) bool {
		return ('!' <= c && c <= '~') || (0xA1 <= c && c <= 0xAC) || 0xAE <= c
	}

	next := rune(0x100)
	for c := range 256 {
		r := rune(c)
		if !visible(c) {
			r = next
			next++
		}
		runeOfByte[c] = r
		byteOfRune[r] = byte(c)
	}

	for r := rune(0); len(byteOrder) < 256; r++ {
		if c, ok := byteOfRune[r]; ok {
			byteOrder = append(byteOrder, c)
		}
	}
}

// toAlphabet converts bytes to GPT-2's alphabet.
func toAlphabet(text string) string {
	var b strings.Builder
	for i := range len(text) {
		b.WriteRune(runeOfByte[text[i]])
	}
	return b.String()
}

// fromAlphabet converts GPT-2's alphabet to bytes.
func fromAlphabet(s string) (string, error) {
	b := make([]byte, 0, len(s))
	for _, r := range s {
		c, ok := byteOfRune[r]
		if !ok || r == utf8.RuneError {
			return "", fmt.Errorf("%q contains %q, which is not in GPT-2's byte alphabet (a space is written %q)", s, r, "Ġ")
		}
		b = append(b, c)
	}
	return string(b), nil
}
