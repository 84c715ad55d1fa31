package grader

import (
	"regexp"
	"strings"
)

var (
	// markup changes no value. Any other LaTeX command is taken for an operator.
	markup  = regexp.MustCompile(`\\(?:boxed|text\w*|mathrm|left|right|approx)\b|\^\{?\\circ|\\[()\[\]%]|</?\w+>|\*\*`)
	command = regexp.MustCompile(`\\[a-zA-Z]+|\bln\b`)

	// prose matches up to the last word, sentence or line, or the last mark of GSM8K.
	prose = regexp.MustCompile(`(?s)^.*(?:\pL{2}|\p{Lo}|\. |\n|####|>>)`)

	// These match what makes a number a part of a formula: x+y=0; 5 : 1 and x < 2; 1-i and 2x; (1,3).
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
