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
	for i := 0; i < len(text); i++ {
		if text[i] != '\\' {
			b.WriteByte(text[i])
			continue
		}

		// text[i+1] exists, because the lexer accepts no string that ends in a single backslash.
		i++
		c := text[i]
		simple, isSimple := simpleEscapes[c]
		hexLen := hexDigits[c]
		octalLen := octalDigits(text[i:])

		switch {
		case isSimple:
			b.WriteString(simple)
		case hexLen > 0:
			r, err := codePoint(text[i+1:], hexLen, 16)
			if err != nil {
				return "", err
			}
			b.WriteRune(r)
			i += hexLen
		case octalLen > 0:
			r, err := codePoint(text[i:], octalLen, 8)
			if err != nil {
				return "", err
			}
			b.WriteRune(r)
			i += octalLen - 1
		case c == 'N':
			return "", fmt.Errorf(`escape \N in a string: characters by name are not supported`)
		default:
			b.WriteString(text[i-1 : i+1])
		}
	}

	return b.String(), nil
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
