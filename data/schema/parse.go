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

	"carillon/data/ordered"
	"carillon/data/records"
)

// rowParser parses one record into an example. An example consists of parts, such as its prompt or its label, which
// the methods select by a key, such as keyPrompt. The parser keeps the first error, so that callers need not check
// after each part.
type rowParser struct {
	Schema
	row records.Record
	err error

	references []string // see Example.References

	inPrompt   bool           // the messages that are being parsed belong to a prompt
	isPadded   bool           // any null in the record may be padding; see hasNullProperty
	parameters map[string]any // see parametersOf
}

// fail records an error, unless there is one already.
func (p *rowParser) fail(format string, args ...any) {
	if p.err == nil {
		p.err = fmt.Errorf(format, args...)
	}
}

// ErrMissing is wrapped by the error for a record whose field exists, but has no value.
var ErrMissing = errors.New("a value is missing")

// missingError wraps ErrMissing with a more specific message.
type missingError string

func (e missingError) Error() string { return string(e) }
func (missingError) Unwrap() error   { return ErrMissing }

// failMissing records an error that wraps ErrMissing, unless there is an error already.
func (p *rowParser) failMissing(format string, args ...any) {
	p.fail("%w", missingError(fmt.Sprintf(format, args...)))
}

// label returns the value of the label field. A placeholder such as NA counts as missing, unless it is a known class.
func (p *rowParser) label() any {
	value := p.value(keyLabel)
	if text, isText := value.(string); isText && records.Missing(text) && !p.classes[text] {
		p.failMissing("field %q is %s, expected %s", p.fields[keyLabel], cmp.Or(strings.TrimSpace(text), "empty"), p.expected(keyLabel))
	}
	return value
}

// value returns the value of a part of the example. It records an error if the value is absent or null.
func (p *rowParser) value(key string) any {
	if key == p.templated {
		return p.filledTemplate()
	}
	if p.hasReferences(key) {
		return p.references[0]
	}

	name := p.fields[key]
	value := p.cell(name)
	if value == nil {
		p.failMissing("field %q is null, expected %s", name, p.expected(key))
	}
	return value
}

// expected describes the valid values of a part for an error message, such as "a number".
func (p *rowParser) expected(key string) string {
	switch {
	case key == keyMessages:
		return "a list of messages"
	case p.typ == TypePretokenized:
		return "a list of numbers"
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
	if (text == "" && !p.hasReferences(key)) || (!isGenerated && strings.TrimSpace(text) == "") {
		p.failMissing("field %q is empty: expected text", p.fields[key])
	}
	return text
}

// textOrEmpty returns the text of a part that may be empty.
func (p *rowParser) textOrEmpty(key string) string {
	value := p.value(key)
	if text, isString := value.(string); isString {
		return text
	}

	if _, isObject := value.(ordered.Object); isObject && slices.Contains(answerKeys, key) {
		return p.jsonText(p.fields[key], value)
	}

	// An output may also be a number, a boolean, or a list with at most one item.
	text := ""
	isValid := false
	if slices.Contains(outputKeys, key) {
		text, isValid = templateText(value)
	}

	items, _ := value.([]any)
	switch {
	case !isValid && len(items) > 0 && records.Text(items[0]) != "" && !slices.Contains(outputKeys, key):
		p.fail("field %q is %s, expected a string: to join its items, set template: \"{%[1]s}\"", p.fields[key], records.Describe(value))
	case !isValid:
		p.fail("field %q is %s, expected a string", p.fields[key], records.Describe(value))
	case len(items) > 1:
		p.fail("field %q is %s, expected a string: join its items, or name the field %q if each is a right answer",
			p.fields[key], records.Describe(value), "answers")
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
	if p.err != nil {
		return label
	}

	number, isNumber := p.row.Number(p.fields[keyLabel])
	switch {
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

func isText(value any) bool {
	_, ok := value.(string)
	return ok
}

// quoteValue formats a value for an error. It shortens long strings, and names only the type of a list or an object.
func quoteValue(value any) string {
	switch v := value.(type) {
	case string:
		return strconv.Quote(v[:min(len(v), 40)])
	case json.Number:
		return v.String()
	}
	return records.Describe(value)
}

// plainLabel normalizes spellings that depend on the program that wrote the file: 1.0 becomes 1, and True becomes true.
func plainLabel(text string) string {
	switch text {
	case "True", "TRUE", "False", "FALSE":
		return strconv.FormatBool(text[0] == 'T')
	}
	return wholeFloat.ReplaceAllString(text, "$1")
}

// wholeFloat matches an integer written as a float, as pandas does in a column with missing values.
var wholeFloat = regexp.MustCompile(`^(-?\d+)\.0+$`)
