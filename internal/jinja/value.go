package jinja

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"
)

// A value in a template is nil, a bool, an int64, a float64, a string, or one of the following types.
type (
	// undefined is the value of a variable or field that was never set.
	undefined struct{ what string }

	// list is a list or a tuple.
	list struct {
		items []any
		tuple bool
	}

	// dict is a mapping that keeps the order of its keys.
	dict struct {
		keys   []any
		values map[any]any
	}

	// namespace is a mapping that a template can change.
	namespace struct{ *dict }

	// function is a function, method or macro.
	function struct {
		name string
		fn   func(*state, args) any

		// macro is set only for macros, and serves {% call %} blocks. It returns a copy of the macro in which the variable
		// "caller" has the given value: a function that renders the block's body.
		macro func(caller any) *function
	}
)

func hasType[T any](v any) bool {
	_, ok := v.(T)
	return ok
}

func isUndefined(v any) bool { return hasType[undefined](v) }

func newDict() *dict { return &dict{values: map[any]any{}} }

func (d *dict) set(key, value any) {
	if _, ok := d.values[key]; !ok {
		d.keys = append(d.keys, key)
	}
	d.values[key] = value
}

// truth converts a value to a boolean, like Python.
func truth(v any) bool {
	switch v := v.(type) {
	case nil, undefined, missing:
		return false
	case bool:
		return v
	case int64:
		return v != 0
	case float64:
		return v != 0
	case string:
		return v != ""
	case *list:
		return len(v.items) > 0
	case *dict:
		return len(v.keys) > 0
	}
	return true
}

// kindOf describes a value in errors.
func kindOf(v any) string {
	switch v := v.(type) {
	case nil:
		return "none"
	case undefined:
		return v.what + " (not defined)"
	case bool:
		return "a boolean"
	case int64:
		return "an integer"
	case float64:
		return "a number"
	case string:
		return "a string"
	case *list:
		return "a list"
	case *dict:
		return "a mapping"
	case *namespace:
		return "a namespace"
	case *function:
		return v.name + "()"
	}
	return "a loop"
}

// items returns what a for loop iterates over: a list's items, a mapping's keys, or a string's characters.
func (s *state) items(v any) []any {
	switch v := v.(type) {
	case undefined:
		return nil
	case *list:
		return v.items
	case *dict:
		return v.keys
	case string:
		if !s.countSteps(len(v)) {
			return nil
		}

		var items []any
		for _, r := range v {
			items = append(items, string(r))
		}
		return items
	}

	s.fail("%s has no items for a loop", kindOf(v))
	return nil
}

// length returns the number of items, or of characters in a string.
func (s *state) length(v any) int {
	switch v := v.(type) {
	case string:
		return utf8.RuneCountInString(v)
	case undefined, *list, *dict:
		return len(s.items(v))
	}
	s.fail("%s has no length", kindOf(v))
	return 0
}

// str converts a value to text for the output.
func (s *state) str(v any) string {
	switch v := v.(type) {
	case undefined:
		return ""
	case string:
		return v
	}
	return s.repr(v)
}

// repr converts a value to text like Python's repr, as it appears in a list.
func (s *state) repr(v any) string {
	defer s.leave()
	if !s.enter() || !s.countSteps(1) || !s.countRead(v) {
		return ""
	}

	switch v := v.(type) {
	case nil:
		return "None"
	case bool:
		if v {
			return "True"
		}
		return "False"
	case int64:
		return strconv.FormatInt(v, 10)
	case float64:
		return formatFloat(v)
	case string:
		return s.limitText(quote(v))
	case undefined:
		return "Undefined"
	case *list:
		return s.reprList(v)
	case *dict:
		var parts []string
		for _, key := range v.keys {
			parts = append(parts, s.repr(key)+": "+s.repr(v.values[key]))
		}
		return s.limitText("{" + strings.Join(parts, ", ") + "}")
	}

	s.fail("%s cannot be converted to text", kindOf(v))
	return ""
}

func (s *state) reprList(l *list) string {
	var parts []string
	for _, item := range l.items {
		parts = append(parts, s.repr(item))
	}
	text := strings.Join(parts, ", ")

	switch {
	case !l.tuple:
		return s.limitText("[" + text + "]")
	case len(parts) == 1:
		return s.limitText("(" + text + ",)")
	}
	return s.limitText("(" + text + ")")
}

// formatFloat formats a number like Python, with the fewest digits that identify it. It uses scientific notation if
// the magnitude is below 1e-4, or at least 1e16.
func formatFloat(f float64) string {
	switch abs := math.Abs(f); {
	case math.IsInf(f, 1):
		return "inf"
	case math.IsInf(f, -1):
		return "-inf"
	case math.IsNaN(f):
		return "nan"
	case abs != 0 && (abs < 1e-4 || abs >= 1e16):
		return strconv.FormatFloat(f, 'e', -1, 64)
	}

	text := strconv.FormatFloat(f, 'f', -1, 64)
	if !strings.Contains(text, ".") {
		text += ".0"
	}
	return text
}

// quote returns a string in quotes, like Python's repr.
func quote(text string) string {
	mark := byte('\'')
	if strings.Contains(text, "'") && !strings.Contains(text, `"`) {
		mark = '"'
	}

	var b strings.Builder
	b.WriteByte(mark)
	for _, r := range text {
		switch {
		case r == rune(mark) || r == '\\':
			b.WriteByte('\\')
			b.WriteRune(r)
		case r == '\n':
			b.WriteString(`\n`)
		case r == '\r':
			b.WriteString(`\r`)
		case r == '\t':
			b.WriteString(`\t`)
		case strconv.IsPrint(r):
			b.WriteRune(r)
		case r < 0x100:
			b.WriteString(`\x` + hex(r, 2))
		case r < 0x10000:
			b.WriteString(`\u` + hex(r, 4))
		default:
			b.WriteString(`\U` + hex(r, 8))
		}
	}
	b.WriteByte(mark)

	return b.String()
}

func hex(r rune, digits int) string { return fmt.Sprintf("%0*x", digits, r) }
