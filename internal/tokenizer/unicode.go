package tokenizer

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
	"golang.org/x/text/unicode/rangetable"
)

// Each component of Hugging Face's tokenizers library follows its own Unicode version, whereas Go's tables follow
// Unicode 17. This file emulates the library's versions, so that a model gets the ids that it was trained with.

// BERT's components use the character categories of Unicode 8. Newer characters are neither
// punctuation, marks nor control characters. Few characters have changed their category since.

var assigned8 = rangetable.Assigned("8.0.0")

const (
	syllabicsChi = 0x166D  // was punctuation, now a symbol
	hanunooPamu  = 0x1734  // was a nonspacing mark, now a spacing one
	sharadaSandi = 0x111C9 // was punctuation, now a nonspacing mark
	ahomMedialRa = 0x1171E // was a nonspacing mark, now a spacing one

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
	case hanunooPamu, ahomMedialRa:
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

// Regular expressions use Unicode 16. Newer characters belong to no category.

var (
	assigned16 = rangetable.Assigned("16.0.0")
	assigned   = rangetable.Assigned(unicode.Version)
)

// firstNewer16 is the lowest character that Unicode 16 lacks and Go's tables have.
const firstNewer16 = 0x88F

func isNewer16(r rune) bool {
	return r >= firstNewer16 && !unicode.Is(assigned16, r) && unicode.Is(assigned, r)
}

// asUnicode16 replaces a character whose category has changed since Unicode 16 with one that has the old category, and the same
// length in UTF-8. A literal or a range in the same expression therefore does not match such a character.
func asUnicode16(r rune) rune {
	switch {
	case r == 'ʕ': // It was a lowercase letter, and now has no case.
		return 'ʖ'
	case !isNewer16(r):
		return r
	case r <= 0xFFFF:
		return 0xFFFF // Noncharacters are never assigned.
	}
	return 0x1FFFF
}

// textAsUnicode16 applies asUnicode16 to a text. All offsets remain valid, because invalid UTF-8 is copied unchanged.
func textAsUnicode16(text string) string {
	var changed []byte
	for at, r := range text {
		if old := asUnicode16(r); old != r {
			if changed == nil {
				changed = []byte(text)
			}
			utf8.EncodeRune(changed[at:], old)
		}
	}

	if changed == nil {
		return text
	}
	return string(changed)
}
