package swap

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"carillon/data/schema"
)

// Copy is an example whose listed words have been swapped.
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

// Copies returns the counterfactual copies of an example, or nil if it has no listed word. The k-th copy replaces each
// listed word by the word k places later in its list, wrapping around. If the longest matching list has n words, there
// are n-1 copies. Prompts and answers are swapped alike; labels and numbers are unchanged.
func (l *Lists) Copies(x schema.Example) (all []Copy) {
	for shift := 1; ; shift++ {
		// Swapping also finds s.longest, so the last round only shows that no further copy is needed.
		s := swapper{Lists: l, shift: shift}
		s.Example = x.WithTexts(s.swapWords)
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
	shift   int // each word is replaced by the word this many places later in its list
	longest int // length of the longest list that has matched
}

// swapWords returns the text with all listed words replaced.
func (s *swapper) swapWords(text string) string {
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

// replace returns the replacement for a listed word. n is the word's trie node, found is its spelling in the text, and
// preceding is all text before it. replace also updates s.longest, and records the first replacement in s.Old and s.New.
func (s *swapper) replace(n *node, found, preceding string) string {
	old := n.list[n.index]
	word := n.list[(n.index+s.shift)%len(n.list)]
	s.longest = max(s.longest, len(n.list))
	if word == old {
		return found
	}

	if s.Old == "" {
		s.Old = old
		s.New = word
	}
	return inCaseOf(found, old, word, startsSentence(preceding))
}

// match finds the longest listed word or phrase that begins at byte offset start. It returns the word's trie node, or
// nil, and the offset of its end.
func (l *Lists) match(text string, start int) (found *node, end int) {
	if !isBoundary(text, start) {
		return nil, 0
	}

	n := &l.root
	for at := start; at < len(text); {
		r, size := utf8.DecodeRuneInString(text[at:])
		n = n.next[fold(r)]
		if n == nil {
			break
		}
		at += size

		// One space in a listed phrase matches any run of white space in the text.
		if unicode.IsSpace(r) {
			at = len(text) - len(strings.TrimLeftFunc(text[at:], unicode.IsSpace))
		}
		if n.list != nil && isBoundary(text, at) {
			found = n
			end = at
		}
	}
	return found, end
}

// fold normalizes a character for matching. It unifies letter case, all kinds of white space, and both apostrophes.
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

// isBoundary reports whether a word can begin or end at the given byte offset of the text.
func isBoundary(text string, at int) bool {
	before, _ := utf8.DecodeLastRuneInString(text[:at])
	after, _ := utf8.DecodeRuneInString(text[at:])
	return !unicode.IsMark(after) && (!joins(before) || !joins(after))
}

// joins reports whether r is a character that continues a word: an underscore, or a letter, digit or combining mark
// of a script that puts spaces between words.
func joins(r rune) bool {
	if r == '_' {
		return true
	}
	return unicode.In(r, unicode.Letter, unicode.Number, unicode.Mark) && !unicode.In(r, unspaced...)
}

func startsSentence(before string) bool {
	last, size := utf8.DecodeLastRuneInString(strings.TrimRight(before, " \t\"'“‘«„(¿¡"))
	return size == 0 || strings.ContainsRune(".!?\n", last)
}

// inCaseOf gives the replacement word the letter case of the word that it replaces. found is the replaced word as the
// text spells it, and listed is the same word as the list spells it.
//
// With the list "he, she", "He" becomes "She", and "HE" becomes "SHE". With the list "Paris, the capital", the capital
// letter belongs to the name, so "Paris" becomes "The capital" only at the start of a sentence.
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
