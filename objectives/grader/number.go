package grader

import (
	"math/big"
	"regexp"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"carillon/metrics"
)

// notations rewrite currency, LaTeX and spaced forms of numbers to plain digits, in this order. Each comment shows
// an example of the input.
var notations = []struct {
	pattern *regexp.Regexp
	plain   string
}{
	{regexp.MustCompile(`\\?\p{Sc}|\\!`), ""},                                              // -$5
	{regexp.MustCompile(` *([{^]) *| +(\})`), "$1$2"},                                      // \frac { 1 } { 2 }
	{regexp.MustCompile(`\{,\}`), ","},                                                     // 70{,}000
	{regexp.MustCompile(`(?:\\,|[\x{a0}\x{2009}\x{202f}])(\d{3})\b`), ",$1"},               // 70\,000
	{regexp.MustCompile(`(\d)(\\[dt]?frac)`), "$1 $2"},                                     // 1\frac{1}{2}
	{regexp.MustCompile(`\\[dt]?frac(?:\{(-?\d+)\}|(\d))(?:\{(\d+)\}|(\d))`), "$1$2/$3$4"}, // \frac{1}{2}, \frac12
	{regexp.MustCompile(`(\d) ?/ ?(\d)`), "$1/$2"},                                         // 1 / 2
	{regexp.MustCompile(`(^|[^\w.)])\.(\d)`), "${1}0.$2"},                                  // .5
}

var (
	vulgarFraction = regexp.MustCompile(`\d?[¼-¾⅐-⅞]`)

	// spacedThousands matches a number with spaces between its thousands, such as 1 000. It does not match a list of
	// numbers, such as 0.5 100 or 12 345 67.
	spacedThousands = regexp.MustCompile(`^[1-9]\d{0,2}(?: \d{3})+(?:[.,]\d+)?$`)

	// spacedNumerals matches a whole run of digits and separators, which is then tested with spacedThousands.
	spacedNumerals = regexp.MustCompile(`[A-Za-z]?\d+(?:[ .,:/]\d+)+`)

	// numeral matches digits and the separators between them. A minus after a word or a digit is not a sign.
	numeral = regexp.MustCompile(`(?:\B-)?(?:\d+ \d+/)?\d+(?:[.,:/]\d+)*(?:[eE][-+]?\d{1,3}\b)?`)

	// These patterns match the text around a numeral that is only a part of a value, as in x/2, \frac{x}{2},
	// \sqrt{2}, 3^2, 1e9999 and 3².
	beforeOperand = regexp.MustCompile(`(?:/ ?|\}\{|(?:sqrt|√|\^)[{(]?|\d[eE])[-+]?$`)
	afterOperand  = regexp.MustCompile(`^(?:[\^¹²³⁰⁴-⁹⁻万萬亿億千百]|\}\{| ?(?:\\pi|π))`)
	degrees       = regexp.MustCompile(`^\^\{?\\circ`)

	decimalPoint = regexp.MustCompile(`^(?:[1-9]\d{0,2}(?:,\d{2,3})*,\d{3}|\d+)(?:\.\d+)?$`) // 1,000.5
	decimalComma = regexp.MustCompile(`^(?:[1-9]\d{0,2}(?:\.\d{3})+|\d+),\d+$`)              // 1.000,5
	scientific   = regexp.MustCompile(`^\d+(?:\.\d+)?[eE]`)                                  // 5e-3
	fraction     = regexp.MustCompile(`^(?:(\d+) )?(\d+/\d+)$`)                              // 1 1/2
)

// lastNumber returns the last number in a text in canonical form, such as "1/2" for 0.50. Digits that cannot be
// evaluated, such as 9:30, are returned unchanged. The result is "" if there is no number, or if the last number is
// only an operand, as in x/2.
func lastNumber(text string) string {
	before, number, after := cutLastNumeral(text)

	continues := afterOperand.MatchString(after) && !degrees.MatchString(after)
	if continues || beforeOperand.MatchString(before) {
		return ""
	}

	digits, isNegative := strings.CutPrefix(number, "-")
	value, ok := valueOf(digits)
	if !ok {
		return number
	}

	if isNegative {
		value.Neg(value)
	}
	return value.RatString()
}

// sameLastNumber reports whether an answer and a reference end in the same number. The answer may give the
// reference's fraction in lowest terms.
func sameLastNumber(answer, reference string) bool {
	got := lastNumber(answer)
	want := lastNumber(reference)

	reduced, ok := new(big.Rat).SetString(want)
	return got == want || (ok && got == reduced.RatString())
}

// cutLastNumeral rewrites the numbers of a text in plain notation, and cuts the text around the last one.
// number is "" if the text has none.
func cutLastNumeral(text string) (before, number, after string) {
	text = vulgarFraction.ReplaceAllStringFunc(text, spellFraction)
	text = metrics.JoinSigns(metrics.FoldNumerals(text))
	for _, n := range notations {
		text = n.pattern.ReplaceAllString(text, n.plain)
	}
	text = spacedNumerals.ReplaceAllStringFunc(text, joinThousands)

	all := numeral.FindAllStringIndex(text, -1)
	if all == nil {
		return text, "", ""
	}

	last := all[len(all)-1]
	return text[:last[0]], text[last[0]:last[1]], text[last[1]:]
}

// joinThousands turns 1 000 into 1000, and returns other numerals unchanged.
func joinThousands(numerals string) string {
	if !spacedThousands.MatchString(numerals) {
		return numerals
	}
	return strings.ReplaceAll(numerals, " ", "")
}

// spellFraction turns ½ into 1⁄2, and 1½ into 1 1⁄2.
func spellFraction(text string) string {
	_, size := utf8.DecodeLastRuneInString(text)
	whole := text[:len(text)-size]
	return strings.TrimSpace(whole + " " + norm.NFKC.String(text[len(whole):]))
}

// valueOf returns the value of a numeral without a sign. It accepts a fraction only in lowest terms, because
// otherwise a model could answer "What is 84/2?" with "84/2".
func valueOf(digits string) (value *big.Rat, ok bool) {
	switch {
	case decimalPoint.MatchString(digits), scientific.MatchString(digits):
		return new(big.Rat).SetString(strings.ReplaceAll(digits, ",", ""))
	case decimalComma.MatchString(digits):
		return new(big.Rat).SetString(strings.NewReplacer(".", "", ",", ".").Replace(digits))
	}

	parts := fraction.FindStringSubmatch(digits)
	if parts == nil {
		return nil, false
	}
	wholePart := parts[1]
	fractionPart := parts[2]

	value, ok = new(big.Rat).SetString(fractionPart)
	inLowestTerms := ok && value.RatString() == fractionPart
	if !inLowestTerms {
		return nil, false
	}

	if whole, isMixed := new(big.Rat).SetString(wholePart); isMixed {
		value.Add(value, whole)
	}
	return value, true
}
