package schema

import (
	"encoding/json"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"

	"carillon/data/records"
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

// value returns the field of a part.
func (p *rowParser) value(key string) any {
	name := p.fields[key]
	value, ok := records.LookUp(p.row.Fields, name)
	if !ok {
		typ := p.typ
		if p.guessed {
			typ += " (guessed)"
		}
		p.fail("no field %q, which type %s needs; the fields are %s", name, typ, records.ListNames(records.FieldNames([]records.Record{p.row}), name))
	} else if value == nil {
		p.fail("field %q is null, want %s", name, p.expected(key))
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

// text returns the text of a part that must not be empty.
func (p *rowParser) text(key string) string {
	text := p.textOrEmpty(key)
	if text == "" {
		p.fail("field %q is empty: want text", p.fields[key])
	}
	return text
}

// textOrEmpty returns the text of a part that may be empty.
func (p *rowParser) textOrEmpty(key string) string {
	value := p.value(key)
	text, ok := value.(string)
	if !ok {
		p.fail("field %q is %s, want a string", p.fields[key], records.Describe(value))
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
	value := p.value(keyLabel)
	label, ok := className(value)
	number, isNumber := numberOf(value)
	switch {
	case p.err != nil:
	case !ok:
		p.fail("field %q is %s, want %s", p.fields[keyLabel], records.Describe(value), p.expected(keyLabel))
	case label == "":
		p.fail("field %q is empty, want %s", p.fields[keyLabel], p.expected(keyLabel))
	case isNumber && number != math.Trunc(number) && (p.guessed || !isText(value)):
		p.fail("field %q is %s, a fraction: want a class, or type: %s to predict numbers", p.fields[keyLabel], label, TypeRegression)
	}
	return label
}

// number returns the number in the label field.
func (p *rowParser) number() float64 {
	value := p.value(keyLabel)
	number, ok := numberOf(value)
	if ok && math.Abs(number) <= math.MaxFloat32 {
		return number
	}
	p.fail("field %q is %s, want a number", p.fields[keyLabel], quoteValue(value))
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
		number, _ := numberOf(v)
		return strconv.FormatFloat(number, 'f', -1, 64), true
	}
	return "", false
}

// numberOf returns a label as a number. ok is false if it is not a finite number.
func numberOf(value any) (number float64, ok bool) {
	text, ok := value.(string)
	if n, isNumber := value.(json.Number); isNumber {
		text, ok = n.String(), true
	}
	number, err := strconv.ParseFloat(strings.TrimSpace(text), 64)
	return number, ok && err == nil && !math.IsNaN(number) && !math.IsInf(number, 0)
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

// wholeFloat is a whole number as pandas writes a column with gaps.
var wholeFloat = regexp.MustCompile(`^(-?\d+)\.0+$`)
