package jinja

import (
	"strings"
	"time"
)

// today is the date that strftime_now returns. It is fixed, so that a dataset renders to the same text every day. Llama
// 3.2's chat template uses the same date as its default.
var today = time.Date(2024, time.July, 26, 0, 0, 0, 0, time.UTC)

// globals are the functions that every template has.
var globals = map[string]any{
	"namespace":       &function{name: "namespace", fn: newNamespace},
	"dict":            &function{name: "dict", fn: makeDict},
	"range":           &function{name: "range", fn: makeRange},
	"raise_exception": &function{name: "raise_exception", fn: raise},
	"strftime_now":    &function{name: "strftime_now", fn: strftimeNow},
}

func newNamespace(s *state, a args) any { return &namespace{dict: makeDict(s, a).(*dict)} }

// makeDict implements dict(mapping, name=value).
func makeDict(s *state, a args) any {
	d := newDict()
	if len(a.plain) > 0 {
		from, ok := a.plain[0].(*dict)
		if !ok || len(a.plain) > 1 {
			s.fail("dict() and namespace() take one mapping and named arguments")
			return d
		}
		if !s.countSteps(len(from.keys)) {
			return d
		}

		for _, key := range from.keys {
			d.set(key, from.values[key])
		}
	}

	for _, n := range a.named {
		d.set(n.Key, n.Value)
	}
	return d
}

func makeRange(s *state, a args) any {
	given := a.bind(s, "range", "start", "stop", "step")
	first := s.number("range", given[0], 0)
	step := s.number("range", given[2], 1)

	// The first argument is the end in range(stop), but the start in range(start, stop).
	from := int64(0)
	to := first
	if !isMissing(given[1]) {
		from = first
		to = s.number("range", given[1], 0)
	}
	if step == 0 {
		s.fail("range() with a step of 0")
		return nil
	}

	l := &list{}
	for i := from; isBefore(i, to, step) && s.countSteps(1); i += step {
		l.items = append(l.items, i)
	}
	return l
}

// raise implements raise_exception, with which a template refuses a conversation.
func raise(s *state, a args) any {
	given := a.bind(s, "raise_exception", "message")
	s.fail("the template refuses: %s", s.str(given[0]))
	return nil
}

// strftime maps the directives of strftime to the layouts of package time.
var strftime = map[byte]string{
	'a': "Mon", 'A': "Monday", 'b': "Jan", 'B': "January", 'd': "02", 'm': "01", 'y': "06", 'Y': "2006", 'H': "15", 'I': "03", 'M': "04",
	'S': "05", 'p': "PM", 'j': "002",
}

func strftimeNow(s *state, a args) any {
	given := a.bind(s, "strftime_now", "format")
	format := s.requiredText("strftime_now", given[0])

	var b strings.Builder
	for i := 0; i < len(format) && s.spend(nodeWork); i++ {
		if format[i] != '%' || i+1 == len(format) {
			b.WriteByte(format[i])
			continue
		}

		i++
		layout, ok := strftime[format[i]]
		switch {
		case ok:
			b.WriteString(today.Format(layout))
		case format[i] == '%':
			b.WriteByte('%')
		default:
			s.fail("strftime_now: %%%c is not supported", format[i])
		}
	}

	return s.limitText(b.String())
}
