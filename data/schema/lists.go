package schema

import (
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"carillon/data/records"
)

// ListIn returns the items of a cell that holds a list, either directly or as a text written by JSON, Python or NumPy:
// ["a", "b"], ['a', 'b'], ('a',), {'a', 'b'}, ['a' 'b'], [1 2], [a, b], [np.str_('a')] or set().
func ListIn(cell any) (items []any, ok bool) {
	if items, ok := records.ListOf(cell); ok {
		return items, true
	}

	text, _ := cell.(string)
	text = strings.TrimSpace(text)
	if len(text) < 2 {
		return nil, false
	}
	if text == "set()" {
		return nil, true
	}

	inner := strings.TrimSpace(text[1 : len(text)-1])
	if strings.Contains(inner, "np.") {
		inner = numpyScalar.ReplaceAllString(inner, "$1")
	}

	brackets := text[:1] + text[len(text)-1:]
	switch {
	case brackets != "[]" && brackets != "()" && brackets != "{}":
		return nil, false
	case inner == "" || isQuote(inner[0]):
		return quotedItems(inner)
	case brackets == "[]" && !strings.ContainsAny(inner, "[]{}"):
		return bareItems(inner), true
	}
	return nil, false
}

// numpyScalar matches a list item as NumPy 2 prints it, such as np.str_('a') or np.int64(3).
var numpyScalar = regexp.MustCompile(`\bnp\.(?:str_|u?int\d+|float\d+)\(('(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"|[^()]*)\)`)

func isQuote(b byte) bool { return b == '\'' || b == '"' }

// quotedItems reads Python's string literals, with commas or white space between them.
func quotedItems(text string) (items []any, ok bool) {
	for text != "" {
		item, rest, ok := cutQuoted(text)
		if !ok {
			return nil, false
		}
		items = append(items, item)
		text = strings.TrimLeft(rest, ", \t\r\n")
	}
	return items, true
}

// cutQuoted reads the string literal that a text begins with.
func cutQuoted(text string) (item, rest string, ok bool) {
	quote := text[0]
	if !isQuote(quote) {
		return "", "", false
	}

	var b strings.Builder
	rest = text[1:]
	for rest != "" {
		if rest[0] == quote {
			return b.String(), rest[1:], true
		}

		r, _, tail, err := strconv.UnquoteChar(rest, quote)
		if err != nil {
			break
		}
		b.WriteRune(r)
		rest = tail
	}

	return "", "", false
}

// bareItems splits unquoted items at commas. Numbers may also be separated by spaces, as in NumPy's [1. 0.].
func bareItems(text string) (items []any) {
	parts := strings.Split(text, ",")
	if len(parts) == 1 && !strings.ContainsFunc(text, unicode.IsLetter) {
		parts = strings.Fields(text)
	}

	for _, part := range parts {
		part = strings.TrimSpace(part)
		if _, err := strconv.ParseFloat(part, 64); err == nil {
			part = strings.TrimSuffix(part, ".")
		}
		items = append(items, part)
	}
	return items
}

// labelsIn converts the items of a list to labels. ok is false if an item is not a string, number or boolean.
func labelsIn(items []any) (labels []string, ok bool) {
	for _, item := range items {
		if text, isText := item.(string); isText {
			item = strings.TrimSpace(text)
		}

		label, ok := className(item)
		if !ok {
			return nil, false
		}
		labels = append(labels, label)
	}
	return labels, true
}

// anyOf converts a []string to a []any.
func anyOf(texts []string) []any {
	items := make([]any, len(texts))
	for i, text := range texts {
		items[i] = text
	}
	return items
}
