package tokenizer

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/dlclark/regexp2/v2"
)

// expression compiles a regular expression, and returns a function that finds all its matches in a text. The syntax
// is that of Oniguruma, the engine of the tokenizers library.
//
// Go's regexp takes linear time, so it is used if the expression means the same there. Other expressions need a
// backtracking engine, which may take exponential time. If a match takes longer than maxMatchTime, the returned
// function panics with a limitError.
func expression(expr string) (finder, error) {
	if len(expr) > maxExpression {
		return nil, fmt.Errorf("option \"pattern\": an expression of %d bytes; the limit is %d", len(expr), maxExpression)
	}

	if sameInGoRegexp(expr) {
		if re, err := regexp.Compile(expr); err == nil {
			return func(text string) [][]int { return re.FindAllStringIndex(text, -1) }, nil
		}
	}

	translated, err := translate(expr)
	if err != nil {
		return nil, fmt.Errorf("option \"pattern\": expression %q: %w", expr, err)
	}
	re, err := regexp2.Compile(translated, regexp2.Multiline, regexp2.OptionMaxBacktrackingStackSize(-1))
	if err != nil {
		return nil, fmt.Errorf("option \"pattern\": expression %q: %w", expr, err)
	}
	re.MatchTimeout = maxMatchTime

	usesCategories := categoryEscape.MatchString(translated)

	return func(text string) [][]int {
		if usesCategories {
			text = textAsUnicode16(text)
		}

		found, err := re.FindAllStringIndex(text, -1)
		if err != nil {
			err = fmt.Errorf("the tokenizer's expression %.80q takes more than %v to find a word in %.80q", expr, maxMatchTime, text)
			panic(limitError{error: err})
		}
		return found
	}, nil
}

// categoryEscape matches the escapes of a translated expression whose meaning depends on the version of Unicode.
var categoryEscape = regexp.MustCompile(`\\[pPdDbB]`)

// sameInGoRegexp reports whether an expression means the same in Go's regexp as in Oniguruma: it has
// only literal characters, repetitions and escaped punctuation.
func sameInGoRegexp(expr string) bool {
	for i := 0; i < len(expr); i++ {
		escapedPunctuation := expr[i] == '\\' && i+1 < len(expr) && ascii[expr[i+1]&0x7f] == sign
		if escapedPunctuation {
			i++
		} else if strings.IndexByte(`\^$[?.`, expr[i]) >= 0 {
			return false
		}
	}
	return true
}

// translation is the state of translate.
type translation struct {
	expr  string
	at    int
	out   strings.Builder
	depth int // nesting depth of character classes
}

// translate converts an expression from Oniguruma syntax to regexp2 syntax. It spells out Oniguruma's \w, and
// flattens nested character classes: [a[bc]] becomes [abc]. It returns an error for syntax that it cannot convert.
func translate(expr string) (string, error) {
	t := &translation{expr: expr}
	for t.at < len(expr) {
		if err := t.next(); err != nil {
			return "", fmt.Errorf("at byte %d: %w", t.at, err)
		}
	}
	return t.out.String(), nil
}

// next translates the element at t.at and moves past it.
func (t *translation) next() error {
	rest := t.expr[t.at:]
	switch {
	case rest[0] == '\\':
		return t.escape(rest)
	case t.depth > 0:
		return t.inClass(rest)
	case rest[0] == '[':
		t.depth++
		n := len("[")
		if strings.HasPrefix(rest, "[^") {
			n = len("[^")
		}
		if strings.HasPrefix(rest[n:], "]") {
			return fmt.Errorf("a class that starts with ] is not supported")
		}
		t.take(n)
		return nil
	case strings.HasPrefix(rest, "(?"):
		return t.group(rest)
	case strings.HasPrefix(rest, "{,"):
		return fmt.Errorf("{, is not supported; expected {0,")
	}

	t.take(1)
	return nil
}

// take copies the next n bytes unchanged.
func (t *translation) take(n int) {
	t.out.WriteString(t.expr[t.at : t.at+n])
	t.at += n
}

// replace writes text in place of the next n bytes.
func (t *translation) replace(n int, text string) {
	t.out.WriteString(text)
	t.at += n
}

// wordClass lists the characters of Oniguruma's \w, for use between brackets: Alphabetic, Mark, Decimal_Number and
// Connector_Punctuation (https://www.unicode.org/reports/tr18/, annex C).
const wordClass = `\p{L}\p{M}\p{Nd}\p{Nl}\p{Pc}Ⓐ-ⓩ🄰-🅉🅐-🅩🅰-🆉`

// latin1Numbers are superscripts and fractions, which Oniguruma's \w matches only outside of brackets.
const latin1Numbers = `²³¹¼-¾`

// escape translates the escape sequence at the start of rest.
func (t *translation) escape(rest string) error {
	if len(rest) < 2 {
		return fmt.Errorf("the expression ends with a backslash")
	}

	c := rest[1]
	isLiteral := ascii[c&0x7f] != letter && ascii[c&0x7f] != number
	isSameInBoth := strings.IndexByte("dDsSpPrntfvaeux", c) >= 0
	isAnchor := strings.IndexByte("bBAz", c) >= 0 && t.depth == 0

	switch {
	case c == 'w' && t.depth > 0:
		t.replace(2, wordClass)
	case c == 'w':
		t.replace(2, "["+wordClass+latin1Numbers+"]")
	case c == 'W' && t.depth == 0:
		t.replace(2, "[^"+wordClass+latin1Numbers+"]")
	case isLiteral, isSameInBoth, isAnchor:
		t.take(2)
	default:
		return fmt.Errorf("\\%c is not supported", c)
	}
	return nil
}

// inClass translates an element of a character class. It merges nested classes into the outer
// one.
func (t *translation) inClass(rest string) error {
	switch {
	case strings.HasPrefix(rest, "&&"):
		return fmt.Errorf("&& is not supported")
	case strings.HasPrefix(rest, "[:"), strings.HasPrefix(rest, "[^"), strings.HasPrefix(rest, "[]"):
		return fmt.Errorf("%s is not supported in a class", rest[:2])
	}

	// The brackets of a nested class are dropped.
	switch {
	case rest[0] == '[':
		t.depth++
		t.replace(1, "")
	case rest[0] == ']' && t.depth > 1:
		t.depth--
		t.replace(1, "")
	case rest[0] == ']':
		t.depth--
		t.take(1)
	default:
		t.take(1)
	}
	return nil
}

// group translates the start of a group such as (?: or (?=.
func (t *translation) group(rest string) error {
	for _, start := range []string{"(?:", "(?=", "(?!", "(?<=", "(?<!", "(?>", "(?i:", "(?i)", "(?-i:"} {
		if strings.HasPrefix(rest, start) {
			t.take(len(start))
			return nil
		}
	}
	return fmt.Errorf("the group %.4s is not supported", rest)
}
