package jinja

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/cases"
	"golang.org/x/text/language"
)

// upper converts text to upper case. As in Python, one character can become several: ß becomes SS.
func upper(text string) string { return cases.Upper(language.Und).String(text) }

func lower(text string) string { return cases.Lower(language.Und).String(text) }

func capitalize(text string) string {
	r, n := utf8.DecodeRuneInString(text)
	if n == 0 {
		return ""
	}
	return string(unicode.ToTitle(r)) + lower(text[n:])
}

// title converts the first letter of each word to upper case, and the others to lower case.
func title(text string, inWord func(rune) bool) string {
	inside := false
	return strings.Map(func(r rune) rune {
		wasInside := inside
		inside = inWord(r)
		if wasInside {
			return unicode.ToLower(r)
		}
		return unicode.ToTitle(r)
	}, text)
}

// isCasedRune reports whether r is a cased letter. Python's str.title treats each run of such letters as a word,
// unlike Jinja's title filter.
func isCasedRune(r rune) bool { return unicode.IsUpper(r) || unicode.IsLower(r) || unicode.IsTitle(r) }

// fieldsN splits at white space into at most n parts (n < 0: no limit). The last part may contain
// white space.
func fieldsN(text string, n int) []string {
	var parts []string
	for text = strings.TrimLeftFunc(text, isSpace); text != ""; text = strings.TrimLeftFunc(text, isSpace) {
		end := strings.IndexFunc(text, isSpace)
		if end < 0 || len(parts) == n-1 {
			end = len(text)
		}
		parts = append(parts, text[:end])
		text = text[end:]
	}
	return parts
}

// rfieldsN splits at white space into at most n parts, starting at the end. The first part may contain white space.
func rfieldsN(text string, n int) []string {
	var parts []string
	for text = strings.TrimRightFunc(text, isSpace); text != ""; text = strings.TrimRightFunc(text, isSpace) {
		begin := strings.LastIndexFunc(text, isSpace)
		if begin < 0 || len(parts) == n-1 {
			parts = append(parts, text)
			break
		}

		_, size := utf8.DecodeRuneInString(text[begin:])
		parts = append(parts, text[begin+size:])
		text = text[:begin]
	}

	slices.Reverse(parts)
	return parts
}

// rsplitN splits at sep into at most n parts, starting at the end, like Python's rsplit.
func rsplitN(text, sep string, n int) []string {
	var parts []string
	for n < 0 || len(parts) < n-1 {
		at := strings.LastIndex(text, sep)
		if at < 0 {
			break
		}
		parts = append(parts, text[at+len(sep):])
		text = text[:at]
	}
	parts = append(parts, text)

	slices.Reverse(parts)
	return parts
}

// lines splits a text into lines, like Python's splitlines.
func (s *state) lines(text string) []string {
	const ends = "\n\r\v\f\x1c\x1d\x1e\u0085\u2028\u2029"
	text = strings.ReplaceAll(text, "\r\n", "\n")

	var parts []string
	for text != "" && s.countSteps(1) {
		at := strings.IndexAny(text, ends)
		if at < 0 {
			return append(parts, text)
		}

		_, size := utf8.DecodeRuneInString(text[at:])
		parts = append(parts, text[:at])
		text = text[at+size:]
	}
	return parts
}

// runesBefore converts an offset in bytes to one in characters. It returns -1 for -1.
func runesBefore(text string, at int) int64 {
	if at < 0 {
		return -1
	}
	return int64(utf8.RuneCountInString(text[:at]))
}
