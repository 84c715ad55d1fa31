package jinja

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

// simpleEscapes maps the character after a backslash, such as the n of \n, to the text that the escape stands for.
var simpleEscapes = map[byte]string{
	'\n': "", '\\': `\`, '\'': "'", '"': `"`, 'a': "\a", 'b': "\b", 'f': "\f", 'n': "\n", 'r': "\r", 't': "\t", 'v': "\v",
}

// hexDigits is the number of hexadecimal digits that follow \x, \u and \U.
var hexDigits = map[byte]int{'x': 2, 'u': 4, 'U': 8}

// unescape decodes the escapes of a string as Python does: it leaves unknown ones unchanged.
func unescape(text string) (string, error) {
	if !strings.Contains(text, `\`) {
		return text, nil
	}

	var b strings.Builder
	rest := text
	for {
		plain, escape, hasEscape := strings.Cut(rest, `\`)
		b.WriteString(plain)
		if !hasEscape {
			return b.String(), nil
		}

		// escape is not empty, because the lexer accepts no string that ends in a single backslash.
		decoded, size, err := decodeEscape(escape)
		if err != nil {
			return "", err
		}
		b.WriteString(decoded)
		rest = escape[size:]
	}
}

// decodeEscape takes the text after a backslash. It returns what the escape stands for, and how many bytes of text it has.
func decodeEscape(text string) (decoded string, size int, err error) {
	c := text[0]
	if simple, ok := simpleEscapes[c]; ok {
		return simple, 1, nil
	}

	if digits := hexDigits[c]; digits > 0 {
		r, err := codePoint(text[1:], digits, 16)
		return string(r), 1 + digits, err
	}
	if digits := octalDigits(text); digits > 0 {
		r, err := codePoint(text, digits, 8)
		return string(r), digits, err
	}

	if c == 'N' {
		return "", 0, fmt.Errorf(`escape \N in a string: characters by name are not supported`)
	}
	return `\` + text[:1], 1, nil
}

func codePoint(text string, digits, base int) (rune, error) {
	n, err := strconv.ParseUint(text[:min(digits, len(text))], base, 32)
	isValid := err == nil && len(text) >= digits && utf8.ValidRune(rune(n))
	if !isValid {
		return 0, fmt.Errorf("%.8q in a string: expected a code point of %d digits", text, digits)
	}
	return rune(n), nil
}

func octalDigits(text string) (n int) {
	for n < min(3, len(text)) && text[n] >= '0' && text[n] <= '7' {
		n++
	}
	return n
}
