package jinja

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
)

type tokenKind int

const (
	tokenEnd       tokenKind = iota // the end of the template
	tokenText                       // text outside of tags
	tokenBlock                      // {%
	tokenBlockEnd                   // %}
	tokenOutput                     // {{
	tokenOutputEnd                  // }}
	tokenName
	tokenString
	tokenInt
	tokenFloat
	tokenOp
)

// token is a lexical token of a template.
type token struct {
	kind tokenKind
	text string // the token's text; a string is unquoted and unescaped
	line int
}

// String describes the token in errors.
func (t token) String() string {
	switch t.kind {
	case tokenEnd:
		return "the end of the template"
	case tokenText:
		return "text"
	case tokenBlock:
		return "{%"
	}
	return fmt.Sprintf("%q", t.text)
}

// lexer splits a template into tokens.
type lexer struct {
	src       string
	pos, line int
	lineStart bool // whether the last read character ended a line
	tokens    []token
}

var (
	rawBegin = regexp.MustCompile(`^\{%[-+]?\s*raw\s*(-?)%\}`)
	rawEnd   = regexp.MustCompile(`\{%([-+]?)\s*endraw\s*([-+]?)%\}`)
	word     = regexp.MustCompile(`^[\pL_][\pL\pN_]*`)
	number   = regexp.MustCompile(`^[0-9][0-9_]*(\.[0-9][0-9_]*)?([eE][-+]?[0-9]+)?`)
	quoted   = regexp.MustCompile(`^(?s:'([^'\\]*(?:\\.[^'\\]*)*)'|"([^"\\]*(?:\\.[^"\\]*)*)")`)
	operator = regexp.MustCompile(`^(==|!=|>=|<=|//|\*\*|[-+/*%~\[\](){}<>=.:|,])`)
)

// lex splits a template into tokens. It converts newlines to \n and removes one at the end.
func lex(source string) ([]token, error) {
	source = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(source)
	l := &lexer{src: strings.TrimSuffix(source, "\n"), line: 1, lineStart: true}

	for l.pos < len(l.src) {
		if err := l.next(); err != nil {
			return nil, fmt.Errorf("line %d: %w", l.line, err)
		}
	}

	l.add(tokenEnd, "")
	return l.tokens, nil
}

func (l *lexer) add(kind tokenKind, text string) {
	l.tokens = append(l.tokens, token{kind: kind, text: text, line: l.line})
}

// take returns the next n bytes and moves past them.
func (l *lexer) take(n int) string {
	text := l.src[l.pos : l.pos+n]
	l.pos += n
	l.line += strings.Count(text, "\n")
	return text
}

// tagKind is the character after a tag's opening brace.
type tagKind byte

const (
	outputTag  tagKind = '{'
	blockTag   tagKind = '%'
	commentTag tagKind = '#'
)

// next reads the text before the next tag, and the tag.
func (l *lexer) next() error {
	rest := l.src[l.pos:]
	at := indexTag(rest)
	if at < 0 {
		l.text(l.take(len(rest)))
		return nil
	}

	kind := tagKind(rest[at+1])
	sign := "" // the white space control, as in {%- or {%+
	if at+2 < len(rest) && (rest[at+2] == '-' || rest[at+2] == '+') {
		sign = rest[at+2 : at+3]
	}
	l.text(l.trimBefore(l.take(at), kind, sign))

	if m := rawBegin.FindStringSubmatch(rest[at:]); m != nil {
		l.take(len(m[0]))
		return l.raw(m[1] == "-")
	}

	l.take(2 + len(sign))

	switch kind {
	case commentTag:
		return l.comment()
	case outputTag:
		l.add(tokenOutput, "{{")
		return l.tag(outputTag, tokenOutputEnd, "}}")
	default:
		l.add(tokenBlock, "{%")
		return l.tag(blockTag, tokenBlockEnd, "%}")
	}
}

// indexTag returns the index of the first "{{", "{%" or "{#" in text, or -1 if there is none.
func indexTag(text string) int {
	for i := range len(text) - 1 {
		if text[i] == '{' && strings.IndexByte("{%#", text[i+1]) >= 0 {
			return i
		}
	}
	return -1
}

// skipSpace moves past white space.
func (l *lexer) skipSpace() {
	rest := l.src[l.pos:]
	l.take(len(rest) - len(strings.TrimLeftFunc(rest, isSpace)))
}

func (l *lexer) text(text string) {
	if text != "" {
		l.add(tokenText, text)
	}
}

// trimBefore trims the text that precedes a tag. sign is the tag's white space control: "-", as in {%-, removes all
// trailing white space, and "+" removes none. Without a sign, it removes the indentation of a block or a comment that
// starts a line (Jinja's lstrip_blocks).
func (l *lexer) trimBefore(text string, kind tagKind, sign string) string {
	if sign == "-" {
		return strings.TrimRightFunc(text, isSpace)
	}
	if kind == outputTag || sign == "+" {
		return text
	}

	begin := strings.LastIndexByte(text, '\n') + 1
	startsLine := begin > 0 || l.lineStart
	isIndentation := startsLine && strings.TrimLeftFunc(text[begin:], isSpace) == ""
	if !isIndentation {
		return text
	}
	return text[:begin]
}

// trimAfter skips white space after a tag. The sign "-" skips all of it, and "+" none. Without a sign, it skips one
// newline after a block or a comment (Jinja's trim_blocks).
func (l *lexer) trimAfter(kind tagKind, sign string) {
	switch {
	case sign == "-":
		l.skipSpace()
	case sign == "" && kind != outputTag && strings.HasPrefix(l.src[l.pos:], "\n"):
		l.take(1)
	}

	l.lineStart = l.src[l.pos-1] == '\n'
}

// comment skips a comment.
func (l *lexer) comment() error {
	n := strings.Index(l.src[l.pos:], "#}")
	if n < 0 {
		return fmt.Errorf("comment {# without #}")
	}

	text := l.take(n + 2)
	sign := ""
	if n > 0 && (text[n-1] == '-' || text[n-1] == '+') {
		sign = text[n-1 : n]
	}
	l.trimAfter(commentTag, sign)
	return nil
}

// raw reads everything before {% endraw %} as text. If trim is set, as by {% raw -%}, it skips leading white space.
func (l *lexer) raw(trim bool) error {
	if trim {
		l.trimAfter(blockTag, "-")
	}
	l.lineStart = l.src[l.pos-1] == '\n'

	m := rawEnd.FindStringSubmatchIndex(l.src[l.pos:])
	if m == nil {
		return fmt.Errorf("{%% raw %%} without {%% endraw %%}")
	}
	rest := l.src[l.pos:]
	openingSign := rest[m[2]:m[3]]
	closingSign := rest[m[4]:m[5]]

	l.text(l.trimBefore(l.take(m[0]), blockTag, openingSign))
	l.take(m[1] - m[0])
	l.trimAfter(blockTag, closingSign)
	return nil
}

// tag reads the tokens of a tag up to its closing delimiter. Inside brackets the delimiter does not count, so the
// first "}}" in {{ {"a": {}} }} does not end the tag.
func (l *lexer) tag(kind tagKind, end tokenKind, closer string) error {
	openBrackets := 0
	for {
		l.skipSpace()
		rest := l.src[l.pos:]
		if rest == "" {
			return fmt.Errorf("a tag without %s", closer)
		}

		if sign, ok := endsTag(rest, closer); ok && openBrackets == 0 {
			l.add(end, closer)
			l.take(len(sign) + len(closer))
			l.trimAfter(kind, sign)
			return nil
		}

		if err := l.inside(rest); err != nil {
			return err
		}
		switch last := l.tokens[len(l.tokens)-1]; {
		case last.kind == tokenOp && strings.Contains("([{", last.text):
			openBrackets++
		case last.kind == tokenOp && strings.Contains(")]}", last.text):
			openBrackets--
		}
	}
}

// endsTag reports whether rest starts with the closing delimiter, "}}" or "%}". sign is the white space control that
// precedes the delimiter, as in -%}. It is "-", "+" or "".
func endsTag(rest, closer string) (sign string, ok bool) {
	if strings.HasPrefix(rest, closer) {
		return "", true
	}
	if rest[0] == '-' || (rest[0] == '+' && closer == "%}") {
		return rest[:1], strings.HasPrefix(rest[1:], closer)
	}
	return "", false
}

// inside reads one token of a tag, and appends it to l.tokens. rest is the source from the lexer's position on.
func (l *lexer) inside(rest string) error {
	if m := word.FindString(rest); m != "" {
		l.add(tokenName, l.take(len(m)))
		return nil
	}

	if m := number.FindString(rest); m != "" {
		kind := tokenInt
		if strings.ContainsAny(m, ".eE") {
			kind = tokenFloat
		}
		l.add(kind, strings.ReplaceAll(l.take(len(m)), "_", ""))
		return nil
	}

	if m := quoted.FindStringSubmatch(rest); m != nil {
		text, err := unescape(m[1] + m[2])
		if err != nil {
			return err
		}
		l.add(tokenString, text)
		l.take(len(m[0]))
		return nil
	}

	if m := operator.FindString(rest); m != "" {
		l.add(tokenOp, l.take(len(m)))
		return nil
	}

	return fmt.Errorf("unexpected %.10q in a tag", rest)
}

// isSpace reports whether r is white space in Python.
func isSpace(r rune) bool { return unicode.IsSpace(r) || (r >= 0x1c && r <= 0x1f) }
