package jinja

import (
	"math"
	"regexp"
	"strconv"
	"strings"
)

// directive matches a placeholder in the format string of Python's operator %.
var directive = regexp.MustCompile(`%(?:(\.[0-9]{1,2})?([a-zA-Z])|%|.?)`)

// format replaces the placeholders of a format string by values: %s, %d, %f, %.2f, %%.
func (s *state) format(text string, values []any) string {
	var b strings.Builder
	s.countRead(text)

	for text != "" && s.countSteps(1) {
		at := directive.FindStringSubmatchIndex(text)
		if at == nil {
			break
		}

		b.WriteString(text[:at[0]])
		verb := text[at[0]:at[1]]
		text = text[at[1]:]
		if verb == "%%" {
			b.WriteByte('%')
			continue
		}

		if len(values) == 0 {
			s.fail("the format string has more placeholders than values")
			return ""
		}
		b.WriteString(s.formatOne(verb, values[0]))
		values = values[1:]
	}
	b.WriteString(text)

	if len(values) > 0 {
		s.fail("the format string has fewer placeholders than values")
	}
	return s.limitText(b.String())
}

func (s *state) formatOne(verb string, v any) string {
	number, isNumber := asFloat(v)
	switch {
	case verb == "%s":
		return s.limitText(s.str(v))
	case verb == "%d" && isNumber:
		return strconv.FormatFloat(math.Trunc(number), 'f', 0, 64)
	case strings.HasSuffix(verb, "f") && isNumber:
		digits := 6
		if verb != "%f" {
			digits, _ = strconv.Atoi(verb[2 : len(verb)-1])
		}
		return strconv.FormatFloat(number, 'f', digits, 64)
	}

	s.fail("%s for %s is not supported in a format string", verb, kindOf(v))
	return ""
}

// formatFilter implements the filter format, as in "%s: %d" | format(a, b).
func formatFilter(s *state, v any, a args) any {
	if len(a.named) > 0 {
		s.fail("named arguments of format are not supported")
	}
	return s.format(s.str(v), a.plain)
}

// replacementField matches a placeholder of Python's str.format, a doubled brace, or a stray brace.
var replacementField = regexp.MustCompile(`\{\{|\}\}|\{[^{}]*\}|[{}]`)

// formatFields implements Python's str.format for the placeholders {}, {0} and {name}.
func (s *state) formatFields(text string, a args) string {
	if !s.countRead(text) || !s.countSteps(strings.Count(text, "{")+strings.Count(text, "}")) {
		return ""
	}

	values := Dict(a.named).Map()
	for i, v := range a.plain {
		values[strconv.Itoa(i)] = v
	}

	nextIndex := 0 // the positional argument that the next {} stands for
	formatted := replacementField.ReplaceAllStringFunc(text, func(part string) string {
		isEscapedBrace := part == "{{" || part == "}}"
		if isEscapedBrace || s.err != nil {
			return part[:1]
		}

		name := strings.Trim(part, "{}")
		if part == "{}" {
			name = strconv.Itoa(nextIndex)
			nextIndex++
		}

		v, ok := values[name]
		if !ok {
			s.fail("format has no value for %s; expected {}, or the number or name of an argument in braces", part)
		}
		return s.limitText(s.str(v))
	})
	return s.limitText(formatted)
}
