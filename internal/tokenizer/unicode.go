package tokenizer

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
	"golang.org/x/text/unicode/rangetable"
)

// Each component of Hugging Face's tokenizers library follows its own Unicode version, whereas Go's tables follow
// Unicode 15. This file emulates the library's versions, so that a model gets the ids that it was trained with.

// BERT's components use the character categories of Unicode 8. Newer characters are neither
// punctuation, marks nor control characters. Few characters have changed their category since.

var assigned8 = rangetable.Assigned("8.0.0")

const (
	syllabicsChi = 0x166D  // was punctuation, now a symbol
	hanunooPamu  = 0x1734  // was a nonspacing mark, now a spacing one
	sharadaSandi = 0x111C9 // was punctuation, now a nonspacing mark

	aliGaliBaluda      = 0x1885 // was a letter, now a nonspacing mark
	aliGaliThreeBaluda = 0x1886 // was a letter, now a nonspacing mark
	javaneseKeret      = 0xA9BD // was a spacing mark, now a nonspacing one
)

// isPunct8 reports whether r was punctuation in Unicode 8.
func isPunct8(r rune) bool {
	return (unicode.IsPunct(r) && unicode.Is(assigned8, r)) || r == syllabicsChi || r == sharadaSandi
}

// isNonspacing8 reports whether r was a nonspacing mark in Unicode 8.
func isNonspacing8(r rune) bool {
	switch r {
	case hanunooPamu:
		return true
	case sharadaSandi, aliGaliBaluda, aliGaliThreeBaluda, javaneseKeret:
		return false
	}
	return unicode.Is(unicode.Mn, r) && unicode.Is(assigned8, r)
}

// isControl8 reports whether r was a control, format or private-use character in Unicode 8.
func isControl8(r rune) bool {
	return unicode.In(r, unicode.Cc, unicode.Cf, unicode.Co) && unicode.Is(assigned8, r)
}

// The normalization forms and StripAccents use Unicode 9. They do not change newer characters.

var assigned9 = rangetable.Assigned("9.0.0")

func isNewer9(r rune) bool { return r >= 0x80 && !unicode.Is(assigned9, r) }

// form returns a function that converts text to a normalization form (UAX #15) of Unicode 9. Text that is already
// normal by Go's newer tables is also normal in Unicode 9, so it is returned unchanged.
func form(f norm.Form) func(string) string {
	return func(text string) string {
		if isASCII(text) || f.IsNormalString(text) {
			return text
		}

		if !strings.ContainsFunc(text, isNewer9) {
			return f.String(text)
		}

		// Runs of old characters, which are normalized, alternate with runs of newer ones, which are copied.
		var b strings.Builder
		for rest := text; rest != ""; {
			n := splitContiguous(rest, isNewer9)
			if first, _ := utf8.DecodeRuneInString(rest); isNewer9(first) {
				b.WriteString(rest[:n])
			} else {
				b.WriteString(f.String(rest[:n]))
			}
			rest = rest[n:]
		}
		return b.String()
	}
}

// isMark9 reports whether r was a mark in Unicode 9.
func isMark9(r rune) bool {
	switch r {
	case sharadaSandi:
		return false
	case 0x1cf2, 0x1cf3:
		// The Vedic ardhavisarga signs have since become letters.
		return true
	}
	return unicode.Is(unicode.M, r) && unicode.Is(assigned9, r)
}

// Regular expressions and Digits use Unicode 16 in the tokenizers library. These are the letters
// and numbers that Go's tables of Unicode 15 lack. A newer Go will have them.
var (
	letters16 = &unicode.RangeTable{
		R16: []unicode.Range16{
			{Lo: 0x1c89, Hi: 0x1c8a, Stride: 1}, {Lo: 0xa7cb, Hi: 0xa7cd, Stride: 1}, {Lo: 0xa7da, Hi: 0xa7dc, Stride: 1},
		},
		R32: ranges32(0x105c0, 0x105f3, 0x10d4a, 0x10d65, 0x10d6f, 0x10d85, 0x10ec2, 0x10ec4, 0x11380, 0x11389, 0x1138b, 0x1138b,
			0x1138e, 0x1138e, 0x11390, 0x113b5, 0x113b7, 0x113b7, 0x113d1, 0x113d1, 0x113d3, 0x113d3, 0x11bc0, 0x11be0, 0x13460, 0x143fa,
			0x16100, 0x1611d, 0x16d40, 0x16d6c, 0x18cff, 0x18cff, 0x1e5d0, 0x1e5ed, 0x1e5f0, 0x1e5f0, 0x2ebf0, 0x2ee5d),
	}
	numbers16 = &unicode.RangeTable{
		R32: ranges32(0x10d40, 0x10d49, 0x116d0, 0x116e3, 0x11bf0, 0x11bf9, 0x16130, 0x16139, 0x16d70, 0x16d79, 0x1ccf0, 0x1ccf9, 0x1e5f1,
			0x1e5fa),
	}
)

// ranges32 returns ranges from a list of their first and last characters.
func ranges32(ends ...uint32) (list []unicode.Range32) {
	for i := 0; i < len(ends); i += 2 {
		list = append(list, unicode.Range32{Lo: ends[i], Hi: ends[i+1], Stride: 1})
	}
	return list
}

// isNumber reports whether r is a number in Unicode 16.
func isNumber(r rune) bool {
	return unicode.IsNumber(r) || (r >= 0x10d40 && unicode.Is(numbers16, r))
}
