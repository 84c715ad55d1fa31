package tokenizer

import (
	"errors"
	"regexp"
	"strings"
)

// filePattern is the pattern of Split and Replace: {"String": …} or {"Regex": …}.
type filePattern struct {
	String *string `json:"String"`
	Regex  *string `json:"Regex"`
}

// replaceOptions are the options of Replace, both as normalizer and as decoder.
type replaceOptions struct {
	Pattern filePattern `json:"pattern"`
	Content string      `json:"content"`
}

// finder returns the matches of a pattern in a text, as [from, to), in order.
type finder func(text string) [][]int

// finder returns a finder for the pattern.
func (p filePattern) finder() (finder, error) {
	switch {
	case p.String != nil && p.Regex == nil && *p.String != "":
		return expression(regexp.QuoteMeta(*p.String))
	case p.Regex != nil && p.String == nil:
		return expression(*p.Regex)
	}
	return nil, errors.New(`option "pattern": expected {"String": "some text"} or {"Regex": "an expression"}`)
}

// newReplacer returns a function that replaces each match of pattern with the literal string content.
func newReplacer(pattern filePattern, content string) (func(string) string, error) {
	find, err := pattern.finder()
	if err != nil {
		return nil, err
	}
	if err := checkToken(content); err != nil {
		return nil, err
	}

	if pattern.String != nil {
		return func(text string) string {
			checkGrowth(len(text), strings.Count(text, *pattern.String)*len(content))
			return strings.ReplaceAll(text, *pattern.String, content)
		}, nil
	}

	return func(text string) string {
		matches := find(text)
		checkGrowth(len(text), len(matches)*len(content))

		var b strings.Builder
		done := 0
		for _, m := range matches {
			b.WriteString(text[done:m[0]])
			b.WriteString(content)
			done = m[1]
		}
		b.WriteString(text[done:])
		return b.String()
	}, nil
}
