package grader

import (
	"regexp"
	"strings"
)

var (
	// markup matches LaTeX, HTML and Markdown formatting that does not change a value, such as \boxed or **.
	markup = regexp.MustCompile(`\\(?:boxed|text\w*|mathrm|left|right|approx)\b|\^\{?\\circ|\\[()\[\]%]|</?\w+>|\*\*`)

	// command matches any LaTeX command, and ln. After the markup is removed, these count as mathematical operators.
	command = regexp.MustCompile(`\\[a-zA-Z]+|\bln\b`)

	// prose matches everything before a text's final mathematical expression: up to the end of the last word,
	// sentence or line, or up to one of the GSM8K dataset's markers #### and >>.
	prose = regexp.MustCompile(`(?s)^.*(?:\pL{2}|\p{Lo}|\. |\n|####|>>)`)

	// These patterns recognize that the last number is only a part of a formula.
	equation   = regexp.MustCompile(`[a-z](?:\^| ?[-+]).*=`)                                                 // x+y=0
	termBefore = regexp.MustCompile(`(?:[\d^_+<>≤≥≠]|[<>!]=|[a-z] ?-)[^=]*$`)                                // 5 : 1 or x < 2
	termAfter  = regexp.MustCompile(`^[ )\]}]*(?:[-+*<>,] ?(?:[a-z]\b|\+)|[a-z]? ?\+|[abinxyz](?:$|[}),]))`) // 1-i or 2x
	tuple      = regexp.MustCompile(`[(\[]-?\d+,\d{1,2}[)\]]\W*$`)                                           // (1,3)
)

// endsInNumber reports whether a reference answer's final result is a plain number, as in "so it is 42", and not a
// formula such as "x < 2". It is stricter than lastNumber, because a misread reference would reward wrong answers
// throughout the training.
func endsInNumber(reference string) bool {
	// lastNumber removes thousands separators, so a comma in its result means a list, such as 1,2,3.
	value := lastNumber(reference)
	if value == "" || strings.Contains(value, ",") {
		return false
	}

	before, number, after := cutLastNumeral(reference)
	before = prose.ReplaceAllString(withoutLaTeX(before), "")
	after = withoutLaTeX(after)

	isTerm := termBefore.MatchString(before) || termAfter.MatchString(after)
	return !isTerm && !equation.MatchString(before) && !tuple.MatchString(before+number+after)
}

// withoutLaTeX removes formatting from a text. It replaces every other LaTeX command by +, so that the patterns
// above see it as an operator.
func withoutLaTeX(text string) string {
	return command.ReplaceAllString(markup.ReplaceAllString(text, ""), "+")
}
