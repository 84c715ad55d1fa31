package schema

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"carillon/internal/data/records"
)

// rowParser reads the parts of one example from its row. It keeps the first error, so
// that callers need not check after each part.
type rowParser struct {
	Schema
	row records.Record
	err error
}

// fail records an error, unless there is one already.
func (p *rowParser) fail(format string, args ...any) {
	if p.err == nil {
		p.err = fmt.Errorf(format, args...)
	}
}

// ErrMissing is in the chain of the error for a record that has a field, but no value in it.
var ErrMissing = errors.New("a value is missing")

// missingError is an ErrMissing with a text of its own.
type missingError string

func (e missingError) Error() string { return string(e) }
func (missingError) Unwrap() error   { return ErrMissing }

// lack is fail for a missing value.
func (p *rowParser) lack(format string, args ...any) {
	p.fail("%w", missingError(fmt.Sprintf(format, args...)))
}

// label returns the label field, which must not be missing. In a text NA is a word, but here it marks a gap.
func (p *rowParser) label() any {
	value := p.value(keyLabel)
	if text, isText := value.(string); isText && records.Missing(text) && !slices.Contains(p.Classes, text) {
		p.lack("field %q is %s, expected %s", p.fields[keyLabel], cmp.Or(strings.TrimSpace(text), "empty"), p.expected(keyLabel))
	}
	return value
}

// value returns the field of a part.
func (p *rowParser) value(key string) any {
	if key == p.templated {
		return p.filledTemplate()
	}
	name := p.fields[key]
	value := p.cell(name)
	if value == nil {
		p.lack("field %q is null, expected %s", name, p.expected(key))
	}
	return value
}

// expected describes the values of a part, for errors.
func (p *rowParser) expected(key string) string {
	switch {
	case key == keyMessages:
		return "a list of messages"
	case key == keyLabel && p.typ == TypeRegression:
		return "a number"
	case key == keyLabel:
		return "the name or the number of a class"
	}
	return "a string"
}

// text returns the text of a part that must not be empty. White space alone counts as empty, unless the model is to generate it.
func (p *rowParser) text(key string) string {
	text := p.textOrEmpty(key)
	isGenerated := p.typ == TypeText || slices.Contains(outputKeys, key)
	if text == "" || !isGenerated && strings.TrimSpace(text) == "" {
		p.lack("field %q is empty: expected text", p.fields[key])
	}
	return text
}

// textOrEmpty returns the text of a part that may be empty.
func (p *rowParser) textOrEmpty(key string) string {
	value := p.value(key)
	text, ok := value.(string)
	if !ok && slices.Contains(outputKeys, key) { // a model can learn to generate a number, or the only item of a list
		items, isList := value.([]any)
		text, ok = templateText(value)
		ok = ok && (!isList || len(items) <= 1)
	}
	if !ok {
		p.fail("field %q is %s, expected a string", p.fields[key], records.Describe(value))
	}
	return text
}

// optionalText returns the text of a part that may be missing.
func (p *rowParser) optionalText(key string) string {
	name := p.fields[key]
	if value, ok := records.LookUp(p.row.Fields, name); name == "" || !ok || value == nil {
		return ""
	}
	return p.textOrEmpty(key)
}

// class returns the class name in the label field.
func (p *rowParser) class() string {
	value := p.label()
	label, ok := className(value)
	number, isNumber := p.row.Number(p.fields[keyLabel])
	switch {
	case p.err != nil:
	case !ok:
		p.fail("field %q is %s, expected %s", p.fields[keyLabel], records.Describe(value), p.expected(keyLabel))
	case label == "":
		p.fail("field %q is empty, expected %s", p.fields[keyLabel], p.expected(keyLabel))
	case isNumber && number != math.Trunc(number) && !isText(value):
		p.fail("field %q is %s, a fraction: expected a class, or type: %s to predict numbers", p.fields[keyLabel], label, TypeRegression)
	}
	return label
}

// number returns the number in the label field.
func (p *rowParser) number() float64 {
	value := p.label()
	number, ok := p.row.Number(p.fields[keyLabel])
	if ok && math.Abs(number) <= math.MaxFloat32 {
		return number
	}
	p.fail("field %q is %s, expected a number", p.fields[keyLabel], quoteValue(value))
	return 0
}

// className returns a label as a class name. Numbers are in their shortest form.
func className(value any) (string, bool) {
	switch v := value.(type) {
	case string:
		return plainLabel(v), true
	case bool:
		return strconv.FormatBool(v), true
	case json.Number:
		if _, err := v.Int64(); err == nil {
			return v.String(), true
		}
		number, _ := v.Float64()
		return strconv.FormatFloat(number, 'f', -1, 64), true
	}
	return "", false
}

func isText(value any) bool { _, ok := value.(string); return ok }

// quoteValue returns a short value itself, and the type of any other.
func quoteValue(value any) string {
	switch v := value.(type) {
	case string:
		return strconv.Quote(v[:min(len(v), 40)])
	case json.Number:
		return v.String()
	}
	return records.Describe(value)
}

// plainLabel writes labels alike that differ only by the program that has written them: 1.0 and 1, True and true.
func plainLabel(text string) string {
	switch text {
	case "True", "TRUE", "False", "FALSE":
		return strconv.FormatBool(text[0] == 'T')
	}
	return wholeFloat.ReplaceAllString(text, "$1")
}

// wholeFloat is an integer as pandas writes a column with gaps.
var wholeFloat = regexp.MustCompile(`^(-?\d+)\.0+$`)
