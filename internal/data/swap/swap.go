package swap

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"carillon/internal/data/schema"
)

// Copy is an example with other words.
type Copy struct {
	schema.Example
	Old, New string // the first word that was replaced, and what replaced it, as the lists spell them
}

// Check returns an error if the words of an example cannot be swapped.
func Check(x schema.Example) error {
	if x.Type == schema.TypeTokenCls {
		return fmt.Errorf("%s is of type %s, whose labels would not fit other words; expected any other type", x.From, x.Type)
	}
	return nil
}

// Copies returns the counterfactual copies of an example, or none if it has no listed word. In the k-th copy each listed
// word is replaced by the k-th after it in its list, which starts again at its end. So there is one copy for each other
// word of the longest list that occurs. Prompts and answers are swapped alike; labels and numbers stay.
func (l *Lists) Copies(x schema.Example) (all []Copy) {
	for shift := 1; ; shift++ {
		s := swapper{Lists: l, shift: shift}
		s.Example = x.WithTexts(s.text)
		if shift >= s.longest {
			return all
		}
		s.From = x.From + " (swapped)"
		s.Continued = false
		s.Copied = true
		all = append(all, s.Copy)
	}
}

// swapper makes one copy.
type swapper struct {
	*Lists
	Copy
	shift   int
	longest int // of the lists that have occurred
}

func (s *swapper) text(text string) string {
	var b strings.Builder
	for at := 0; at < len(text); {
		n, end := s.match(text, at)
		if n == nil {
			_, size := utf8.DecodeRuneInString(text[at:])
			end = at + size
			b.WriteString(text[at:end])
		} else {
			b.WriteString(s.replace(n, text[at:end], text[:at]))
		}
		at = end
	}
	return b.String()
}

// replace returns the word that takes the place of found.
func (s *swapper) replace(n *node, found, before string) string {
	old := n.list[n.place]
	word := n.list[(n.place+s.shift)%len(n.list)]
	s.longest = max(s.longest, len(n.list))
	if word == old {
		return found
	}
	if s.Old == "" {
		s.Old = old
		s.New = word
	}
	return inCaseOf(found, old, word, startsSentence(before))
}

// match returns the longest whole word or phrase that starts at a byte of a text, and its end.
func (l *Lists) match(text string, start int) (found *node, end int) {
	if !isBoundary(text, start) {
		return nil, 0
	}
	for n, at := &l.root, start; n != nil && at < len(text); {
		r, size := utf8.DecodeRuneInString(text[at:])
		n = n.next[fold(r)]
		at += size
		if n != nil && unicode.IsSpace(r) {
			at = len(text) - len(strings.TrimLeftFunc(text[at:], unicode.IsSpace))
		}
		if n != nil && n.list != nil && isBoundary(text, at) {
			found = n
			end = at
		}
	}
	return found, end
}

// fold returns one character for all cases of a letter, for all spaces, and for both apostrophes.
func fold(r rune) rune {
	switch {
	case unicode.IsSpace(r):
		return ' '
	case r == '’':
		return '\''
	}
	return unicode.ToLower(unicode.ToUpper(r))
}

// unspaced are the scripts without spaces between words. A word may end after any of their letters.
var unspaced = []*unicode.RangeTable{
	unicode.Han, unicode.Hiragana, unicode.Katakana, unicode.Thai, unicode.Lao, unicode.Khmer, unicode.Myanmar,
}

// isBoundary reports whether a word can begin or end at a byte of a text.
func isBoundary(text string, at int) bool {
	before, _ := utf8.DecodeLastRuneInString(text[:at])
	after, _ := utf8.DecodeRuneInString(text[at:])
	return !unicode.IsMark(after) && (!joins(before) || !joins(after))
}

func joins(r rune) bool {
	return r == '_' || unicode.In(r, unicode.Letter, unicode.Number, unicode.Mark) && !unicode.In(r, unspaced...)
}

func startsSentence(before string) bool {
	last, size := utf8.DecodeLastRuneInString(strings.TrimRight(before, " \t\"'“‘«„(¿¡"))
	return size == 0 || strings.ContainsRune(".!?\n", last)
}

// inCaseOf gives word the case that found has, where that differs from how it is listed. A name's capital is passed on
// only at the start of a sentence.
func inCaseOf(found, listed, word string, startsSentence bool) string {
	isUpper := func(s string) bool { return s == strings.ToUpper(s) && s != strings.ToLower(s) }
	switch {
	case isUpper(found) && !isUpper(listed) && utf8.RuneCountInString(found) > 1:
		return strings.ToUpper(word)
	case found == strings.ToLower(found) && listed != strings.ToLower(listed):
		return strings.ToLower(word)
	case isCapital(found) && (startsSentence || !isCapital(listed)):
		first, size := utf8.DecodeRuneInString(word)
		return string(unicode.ToTitle(first)) + word[size:]
	}
	return word
}

func isCapital(word string) bool {
	first, _ := utf8.DecodeRuneInString(word)
	return unicode.IsUpper(first) || unicode.IsTitle(first)
}
