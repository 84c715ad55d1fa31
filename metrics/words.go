package metrics

import (
	"regexp"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"
)

// FoldNumerals converts the digits of all scripts to ASCII, for example "٤٢" to "42". It also converts variants of the
// minus sign, the fraction slash, and the decimal and thousands separators.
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

		// Unicode encodes each script's digits consecutively from 0 to 9, so a digit's value is its distance from the
		// first digit of the run. One set of ten can directly follow another, so take that distance modulo 10.
		zero := r
		for unicode.IsDigit(zero - 1) {
			zero--
		}
		return '0' + (r-zero)%10
	}, text)
}

// spacedSign matches a unary minus that a space separates from its number, as in "x = - 31" but not in "x - 31".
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
	// signedNumber matches a hyphen that is a minus sign, as in -5, -$5 and -\pi, but not in covid-19.
	signedNumber = regexp.MustCompile(`(^|[^\pL\pN-])-(?:\p{Sc}?(\d)|\\([a-z]))`)
	barePoint    = regexp.MustCompile(`(^|[\s(=\p{Sc}-])\.(\d)`)   // a decimal point without a leading zero, as in .5
	thousands    = regexp.MustCompile(`\b[1-9]\d{0,2}(,\d{3})+\b`) // a number such as 1,234,567

	// The signs in A+, AB-, C# and < 2 carry meaning. They are replaced by symbols that do not count as punctuation.
	keptSigns = regexp.MustCompile(`\pL\d*(\++|[#-])($|[\s.,;:!?)"'*])|[<>]=? ?−?\d`)
	arrows    = strings.NewReplacer("->", "", "=>", "") // Arrows count as punctuation.
	asSymbols = strings.NewReplacer("+", "＋", "-", "−", "#", "♯", "<=", "≤", ">=", "≥", "<", "＜", ">", "＞")

	// These patterns apply to the output of normalize, which writes the minus sign of a number as − (U+2212).
	rougeWord = regexp.MustCompile(`−?[\pL\pM\pN]+`)                       // a run of letters and digits
	squadPart = regexp.MustCompile(`−?\d+([.,/:]\d+)*|[^\d\pP[:punct:]]+`) // a number such as 1/2, or text without punctuation
)

// normalize prepares a text for comparison. It converts to lower case and ASCII digits, separates the characters of
// scripts without spaces, and turns .5 into 0.5. It writes minus signs as − (U+2212), to tell them from hyphens.
func normalize(text string) string {
	text = addSpaces(FoldNumerals(strings.ToLower(norm.NFC.String(text))))
	text = barePoint.ReplaceAllString(JoinSigns(text), "${1}0.${2}")
	return signedNumber.ReplaceAllString(text, "${1}−${2}${3}")
}

// rougeWords returns the words that ROUGE counts.
func rougeWords(text string) []string {
	return rougeWord.FindAllString(normalize(text), -1)
}

// squadWords returns the words of an answer and its reference without case, punctuation and articles. Two exceptions
// keep the reference from becoming empty. If it is only punctuation, such as "+", both texts are just split at spaces.
// If it is only articles, such as "A", both texts keep their articles.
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

// withoutPunctuation returns the normalized words of a text. It removes punctuation, except where that would change
// the meaning, as in 1.5, 1/2 or A+.
func withoutPunctuation(text string) []string {
	text = thousands.ReplaceAllStringFunc(normalize(text), func(number string) string {
		return strings.ReplaceAll(number, ",", "")
	})
	text = arrows.Replace(text)
	text = keptSigns.ReplaceAllStringFunc(text, asSymbols.Replace)
	return strings.Fields(strings.Join(squadPart.FindAllString(text, -1), ""))
}
