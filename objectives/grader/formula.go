package grader

import (
	"regexp"
	"strings"
)

var (
	// markup matches formatting, which does not change a value. Any other LaTeX command counts as an operator.
	markup  = regexp.MustCompile(`\\(?:boxed|text\w*|mathrm|left|right|approx)\b|\^\{?\\circ|\\[()\[\]%]|</?\w+>|\*\*`)
	command = regexp.MustCompile(`\\[a-zA-Z]+|\bln\b`)

	// prose matches a text up to the end of its last word, sentence, line or GSM8K marker.
	prose = regexp.MustCompile(`(?s)^.*(?:\pL{2}|\p{Lo}|\. |\n|####|>>)`)

	// These patterns recognize a number that is a part of a formula: x+y=0; 5 : 1 and x < 2; 1-i and 2x; (1,3).
	equation   = regexp.MustCompile(`[a-z](?:\^| ?[-+]).*=`)
	termBefore = regexp.MustCompile(`(?:[\d^_+<>≤≥≠]|[<>!]=|[a-z] ?-)[^=]*$`)
	termAfter  = regexp.MustCompile(`^[ )\]}]*(?:[-+*<>,] ?(?:[a-z]\b|\+)|[a-z]? ?\+|[abinxyz](?:$|[}),]))`)
	tuple      = regexp.MustCompile(`[(\[]-?\d+,\d{1,2}[)\]]\W*$`)
)

// endsInNumber reports whether the last number of a reference is its whole value. This is stricter than lastNumber, because a
// misread reference rewards wrong answers throughout the training.
func endsInNumber(reference string) bool {
	value := lastNumber(reference)
	if value == "" || strings.Contains(value, ",") { // A list has no value.
		return false
	}

	before, number, after := cutLastNumeral(reference)
	before = prose.ReplaceAllString(withoutLaTeX(before), "")
	after = withoutLaTeX(after)

	isTerm := termBefore.MatchString(before) || termAfter.MatchString(after)
	return !isTerm && !equation.MatchString(before) && !tuple.MatchString(before+number+after)
}

// withoutLaTeX removes the markup from a text, and writes + for each other command.
func withoutLaTeX(text string) string {
	return command.ReplaceAllString(markup.ReplaceAllString(text, ""), "+")
}
