package metrics

import (
	"regexp"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"
)

// FoldNumerals replaces the digits of all scripts, their separators and the variants of the minus sign with those
// of ASCII.
func FoldNumerals(text string) string {
	return strings.Map(func(r rune) rune {
		switch r {
		case '−', '–', '－':
			return '-'
		case '⁄', '／':
			return '/'
		case '٫', '．':
			return '.'
		case '٬':
			return ','
		}

		if !unicode.IsDigit(r) {
			return r
		}

		// Unicode has its decimal digits in runs from 0 to 9.
		zero := r
		for unicode.IsDigit(zero - 1) {
			zero--
		}
		return '0' + (r-zero)%10
	}, text)
}

// spacedSign matches a minus and a space before a number, where no operand precedes them.
var spacedSign = regexp.MustCompile(`((?:^|[=<>≤≥({\[]|(?:^|\s)\$|####) *)- (\d|\\[a-z])`)

// JoinSigns turns "- 31" and "x = - 31", which are common in LaTeX, into "-31" and "x = -31".
func JoinSigns(text string) string { return spacedSign.ReplaceAllString(text, "$1-$2") }

// isUnspaced reports whether a character is of a script without spaces between words. Each such character counts
// as a word.
func isUnspaced(r rune) bool {
	return unicode.In(r, unicode.Han, unicode.Hiragana, unicode.Katakana, unicode.Thai, unicode.Lao, unicode.Khmer, unicode.Myanmar)
}

// addSpaces puts spaces around each character of a script that has no spaces between words.
func addSpaces(text string) string {
	var spaced strings.Builder
	for _, r := range text {
		if isUnspaced(r) {
			spaced.WriteString(" " + string(r) + " ")
		} else {
			spaced.WriteRune(r)
		}
	}
	return spaced.String()
}

var (
	// A hyphen is a sign if it comes before a number, its currency or a LaTeX command, and not after a word.
	signedNumber = regexp.MustCompile(`(^|[^\pL\pN-])-(?:\p{Sc}?(\d)|\\([a-z]))`)
	barePoint    = regexp.MustCompile(`(^|[\s(=\p{Sc}-])\.(\d)`)
	thousands    = regexp.MustCompile(`\b[1-9]\d{0,2}(,\d{3})+\b`)

	// The signs in A+, AB-, C# and < 2 carry meaning. They are replaced by symbols that do not count as punctuation.
	keptSigns = regexp.MustCompile(`\pL\d*(\++|[#-])($|[\s.,;:!?)"'*])|[<>]=? ?−?\d`)
	arrows    = strings.NewReplacer("->", "", "=>", "") // Arrows count as punctuation.
	asSymbols = strings.NewReplacer("+", "＋", "-", "−", "#", "♯", "<=", "≤", ">=", "≥", "<", "＜", ">", "＞")

	// These patterns match the output of normalize, in which only the signs of numbers are written as −.
	rougeWord = regexp.MustCompile(`−?[\pL\pM\pN]+`)
	squadPart = regexp.MustCompile(`−?\d+([.,/:]\d+)*|[^\d\pP[:punct:]]+`)
)

// normalize returns a text in lower case, with spaces between its words, ASCII digits, 0.5 for .5, and − for each sign.
func normalize(text string) string {
	text = addSpaces(FoldNumerals(strings.ToLower(norm.NFC.String(text))))
	text = barePoint.ReplaceAllString(JoinSigns(text), "${1}0.${2}")
	return signedNumber.ReplaceAllString(text, "${1}−${2}${3}")
}

// rougeWords returns the words that ROUGE counts.
func rougeWords(text string) []string {
	return rougeWord.FindAllString(normalize(text), -1)
}

// squadWords returns the words of an answer and its reference without case, punctuation and articles. If the
// reference has nothing else, as "A" or "+" has, both keep their articles or their punctuation.
func squadWords(answer, reference string) (ofAnswer, ofReference []string) {
	ofAnswer = withoutPunctuation(answer)
	ofReference = withoutPunctuation(reference)
	if len(ofReference) == 0 {
		return strings.Fields(answer), strings.Fields(reference)
	}

	hasOtherWords := slices.ContainsFunc(ofReference, func(word string) bool { return !isArticle(word) })
	if !hasOtherWords {
		return ofAnswer, ofReference
	}
	return slices.DeleteFunc(ofAnswer, isArticle), slices.DeleteFunc(ofReference, isArticle)
}

func isArticle(word string) bool { return word == "a" || word == "an" || word == "the" }

// withoutPunctuation returns the words of a text with only the punctuation that changes the value of a number or
// a grade.
func withoutPunctuation(text string) []string {
	text = thousands.ReplaceAllStringFunc(normalize(text), func(number string) string {
		return strings.ReplaceAll(number, ",", "")
	})
	text = arrows.Replace(text)
	text = keptSigns.ReplaceAllStringFunc(text, asSymbols.Replace)
	return strings.Fields(strings.Join(squadPart.FindAllString(text, -1), ""))
}
