package jinja

import (
	"fmt"
	"math"
	"strings"
	"unicode/utf16"
)

// jsonWriter writes values as Python's json.dumps does.
type jsonWriter struct {
	s            *state
	b            strings.Builder
	indent       string // one level of indentation
	pretty       bool   // each item is on its own line
	comma, colon string // the separators after an item and after a key
	sortKeys     bool
	ascii        bool
}

// toJSON implements tojson as chat templates use it: it does not escape HTML characters or
// characters outside of ASCII.
func toJSON(s *state, v any, a args) any {
	given := a.bind(s, "tojson", "ensure_ascii", "indent", "separators", "sort_keys")
	indent := given[1]
	separators := given[2]

	w := &jsonWriter{s: s, comma: ", ", colon: ": ", ascii: truth(given[0]), sortKeys: truth(given[3])}
	if !isUnset(indent) {
		w.indent = s.indentBy("tojson", indent, "")
		w.pretty = true
		w.comma = ","
	}
	if l, ok := separators.(*list); ok && len(l.items) == 2 {
		w.comma = s.requiredText("tojson", l.items[0])
		w.colon = s.requiredText("tojson", l.items[1])
	}

	w.write(v, 0)
	return w.b.String()
}

func (w *jsonWriter) write(v any, depth int) {
	defer w.s.leave()
	if !w.s.enter() || !w.s.countSteps(1) {
		return
	}

	switch v := v.(type) {
	case nil:
		w.text("null")
	case bool, int64:
		w.text(fmt.Sprint(v))
	case float64:
		w.text(jsonFloat(v))
	case string:
		w.string(v)
	case *list:
		w.container("[", "]", len(v.items), depth, func(i int) { w.write(v.items[i], depth+1) })
	case *dict:
		w.dict(v, depth)
	default:
		w.s.fail("tojson: %s cannot be converted to JSON", kindOf(v))
	}
}

// text appends to the output, unless the output would become too long.
func (w *jsonWriter) text(text string) { w.s.writeTo(&w.b, text) }

func (w *jsonWriter) dict(d *dict, depth int) {
	keys := d.keys
	if w.sortKeys {
		keys = w.s.sortItems(keys, false, func(v any) any { return v })
	}

	w.container("{", "}", len(keys), depth, func(i int) {
		name, ok := keys[i].(string)
		if !ok {
			w.s.fail("tojson: %s as the key of a mapping, expected a string", kindOf(keys[i]))
		}

		w.string(name)
		w.text(w.colon)
		w.write(d.values[keys[i]], depth+1)
	})
}

// container writes a JSON array or object, and calls item(i) to write each of its n elements. When pretty-printing,
// each element is on its own line.
func (w *jsonWriter) container(open, end string, n, depth int, item func(int)) {
	w.text(open)
	for i := 0; i < n && w.s.err == nil; i++ {
		if i > 0 {
			w.text(w.comma)
		}
		w.line(depth + 1)
		item(i)
	}

	if n > 0 {
		w.line(depth)
	}
	w.text(end)
}

func (w *jsonWriter) line(depth int) {
	if !w.pretty {
		return
	}

	w.text("\n")
	for range depth {
		w.text(w.indent)
	}
}

func (w *jsonWriter) string(text string) {
	if !w.s.countRead(text) {
		return
	}

	var b strings.Builder
	b.WriteByte('"')
	for _, r := range text {
		switch {
		case r == '"' || r == '\\':
			b.WriteByte('\\')
			b.WriteRune(r)
		case r < 0x20:
			b.WriteString(jsonControl(r))
		case r < 0x7f || !w.ascii:
			b.WriteRune(r)
		case r < 0x10000:
			b.WriteString(`\u` + hex(r, 4))
		default:
			high, low := utf16.EncodeRune(r)
			b.WriteString(`\u` + hex(high, 4) + `\u` + hex(low, 4))
		}
	}
	b.WriteByte('"')

	w.text(b.String())
}

func jsonControl(r rune) string {
	if i := strings.IndexRune("\b\f\n\r\t", r); i >= 0 {
		return `\` + "bfnrt"[i:i+1]
	}
	return `\u` + hex(r, 4)
}

func jsonFloat(f float64) string {
	switch {
	case math.IsInf(f, 1):
		return "Infinity"
	case math.IsInf(f, -1):
		return "-Infinity"
	case math.IsNaN(f):
		return "NaN"
	}
	return formatFloat(f)
}
