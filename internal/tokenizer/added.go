package tokenizer

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// addedToken is a token that is found in the text before it is split into words.
type addedToken struct {
	id             int32
	text           string // the text to search for; already normalized if the token has the option "normalized"
	lstrip, rstrip bool   // the match includes the white space to the left, or to the right
	singleWord     bool   // single_word: matches only if no letter or digit is next to it
}

// matcher finds added tokens in text: the leftmost match, and of those the longest.
type matcher struct {
	tokens    []addedToken
	trie      *trie // maps the text of a token to its index
	firstByte int   // the byte that every token starts with, such as '<'; -1 if they differ
}

// newMatcher returns a matcher. If several tokens have the same text, the first one is used.
func newMatcher(tokens []addedToken) matcher {
	m := matcher{tokens: tokens, firstByte: -1}

	indexes := map[string]int{}
	for i, a := range tokens {
		if _, ok := indexes[a.text]; !ok {
			indexes[a.text] = i
		}
	}
	m.trie = newTrie(indexes)

	differsInFirstByte := func(a addedToken) bool { return a.text[0] != tokens[0].text[0] }
	if len(tokens) > 0 && !slices.ContainsFunc(tokens, differsInFirstByte) {
		m.firstByte = int(tokens[0].text[0])
	}

	return m
}

// found is a match of an added token.
type found struct {
	id       int32
	from, to int // range of the match, including stripped white space
	next     int // where the search continues
}

// find returns the first added token in text[at:]. A token with lstrip also consumes the white space before it, but
// never any of text[:done], which the caller has already encoded.
func (m *matcher) find(text string, done, at int) (found, bool) {
	if len(m.tokens) == 0 {
		return found{}, false
	}

	for at < len(text) {
		n := m.skip(text[at:])
		if n < 0 {
			break
		}
		at += n

		a, ok := m.at(text[at:])
		switch {
		case !ok:
			at++
		case a.singleWord && touchesWord(text, at, at+len(a.text)):
			// A single_word token does not count inside a word. Continue after it, without trying a shorter token.
			at += len(a.text)
		default:
			f := found{id: a.id, next: at + len(a.text)}
			f.from, f.to = a.strippedRange(text, done, at)
			return f, true
		}
	}

	return found{}, false
}

// skip returns the offset of the next byte that can start an added token, -1 if there is none.
func (m *matcher) skip(text string) int {
	if m.firstByte >= 0 {
		return strings.IndexByte(text, byte(m.firstByte))
	}

	for i := range len(text) {
		if m.trie.roots[text[i]] >= 0 {
			return i
		}
	}
	return -1
}

// at returns the longest added token at the start of text.
func (m *matcher) at(text string) (addedToken, bool) {
	i, n := m.trie.longest(text)
	if n == 0 {
		return addedToken{}, false
	}
	return m.tokens[i], true
}

// strippedRange returns the range of a match at text[at:], including the white space that the token strips. The range
// does not extend into text[:done].
func (a *addedToken) strippedRange(text string, done, at int) (from, to int) {
	from = at
	to = at + len(a.text)

	if a.lstrip {
		from = max(done, len(strings.TrimRightFunc(text[:at], unicode.IsSpace)))
	}
	if a.rstrip {
		to = len(text) - len(strings.TrimLeftFunc(text[to:], unicode.IsSpace))
	}

	return from, to
}

// touchesWord reports whether a letter, digit or underscore is next to text[from:to].
func touchesWord(text string, from, to int) bool {
	before, _ := utf8.DecodeLastRuneInString(text[:from])
	after, _ := utf8.DecodeRuneInString(text[to:])
	return inWord(before) || inWord(after)
}

// inWord reports whether r is in the class \w (https://www.unicode.org/reports/tr18/, annex C).
func inWord(r rune) bool {
	if r < utf8.RuneSelf {
		return r == '_' || ascii[r] == letter || ascii[r] == number
	}
	r = asUnicode16(r)
	return unicode.In(r, unicode.L, unicode.M, unicode.Nd, unicode.Nl, unicode.Pc, unicode.Join_Control, unicode.Other_Alphabetic)
}
