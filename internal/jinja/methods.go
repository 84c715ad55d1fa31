package jinja

import (
	"slices"
	"strings"
	"unicode"
)

// stringMethod is a method of Python's strings. Its implementation receives one argument for each name in params.
type stringMethod struct {
	params []string
	call   func(s *state, text string, a []any) any
}

var stringMethods = map[string]stringMethod{
	"strip": {params: []string{"chars"}, call: func(s *state, text string, a []any) any {
		return strings.TrimFunc(text, s.cutset(a[0]))
	}},
	"lstrip": {params: []string{"chars"}, call: func(s *state, text string, a []any) any {
		return strings.TrimLeftFunc(text, s.cutset(a[0]))
	}},
	"rstrip": {params: []string{"chars"}, call: func(s *state, text string, a []any) any {
		return strings.TrimRightFunc(text, s.cutset(a[0]))
	}},
	"upper": {call: func(s *state, text string, _ []any) any {
		return upper(text)
	}},
	"lower": {call: func(s *state, text string, _ []any) any {
		return lower(text)
	}},
	"title": {call: func(s *state, text string, _ []any) any {
		return title(text, isCasedRune)
	}},
	"capitalize": {call: func(s *state, text string, _ []any) any {
		return capitalize(text)
	}},
	"split": {params: []string{"sep", "maxsplit"}, call: func(s *state, text string, a []any) any {
		return s.split(text, a, strings.SplitN, fieldsN)
	}},
	"rsplit": {params: []string{"sep", "maxsplit"}, call: func(s *state, text string, a []any) any {
		return s.split(text, a, rsplitN, rfieldsN)
	}},
	"splitlines": {call: func(s *state, text string, _ []any) any {
		return listOfStrings(s.lines(text))
	}},
	"startswith": {params: []string{"prefix"}, call: func(s *state, text string, a []any) any {
		return s.anyAffix(text, a[0], strings.HasPrefix)
	}},
	"endswith": {params: []string{"suffix"}, call: func(s *state, text string, a []any) any {
		return s.anyAffix(text, a[0], strings.HasSuffix)
	}},
	"removeprefix": {params: []string{"prefix"}, call: func(s *state, text string, a []any) any {
		return strings.TrimPrefix(text, s.requiredText("removeprefix", a[0]))
	}},
	"removesuffix": {params: []string{"suffix"}, call: func(s *state, text string, a []any) any {
		return strings.TrimSuffix(text, s.requiredText("removesuffix", a[0]))
	}},
	"replace": {params: []string{"old", "new", "count"}, call: func(s *state, text string, a []any) any {
		return s.replace(text, a)
	}},
	"find": {params: []string{"sub"}, call: func(s *state, text string, a []any) any {
		return runesBefore(text, strings.Index(text, s.requiredText("find", a[0])))
	}},
	"rfind": {params: []string{"sub"}, call: func(s *state, text string, a []any) any {
		return runesBefore(text, strings.LastIndex(text, s.requiredText("rfind", a[0])))
	}},
	"count": {params: []string{"sub"}, call: func(s *state, text string, a []any) any {
		return int64(strings.Count(text, s.requiredText("count", a[0])))
	}},
	"join": {params: []string{"iterable"}, call: func(s *state, text string, a []any) any {
		return s.join(s.items(a[0]), text)
	}},
	"isdigit": {call: func(s *state, text string, _ []any) any {
		return text != "" && strings.TrimFunc(text, unicode.IsDigit) == ""
	}},
	"isspace": {call: func(s *state, text string, _ []any) any {
		return text != "" && strings.TrimFunc(text, isSpace) == ""
	}},
}

// mutatingMethods are methods that would change a value, which templates must not do.
var mutatingMethods = []string{"append", "extend", "insert", "pop", "remove", "clear", "update", "setdefault", "popitem", "sort", "reverse"}

// method returns the named method of a value, or nil if there is none.
func (s *state) method(v any, name string) *function {
	var call func(s *state, a args) any
	switch v := v.(type) {
	case string:
		call = textMethod(v, name)
	case *dict:
		call = dictMethod(v, name)
	case *list:
		call = listMethod(v, name)
	}
	if call != nil {
		return &function{name: name, fn: call}
	}

	isContainer := hasType[*dict](v) || hasType[*list](v)
	if isContainer && slices.Contains(mutatingMethods, name) {
		return &function{name: name, fn: func(s *state, _ args) any {
			s.fail("%s() would change a value; templates can only set their own variables", name)
			return nil
		}}
	}
	return nil
}

func textMethod(text, name string) func(*state, args) any {
	if name == "format" {
		return func(s *state, a args) any { return s.formatFields(text, a) }
	}

	m, ok := stringMethods[name]
	if !ok {
		return nil
	}

	return func(s *state, a args) any {
		given := a.bind(s, name, m.params...)
		if !s.countRead(text) || !s.countRead(given...) {
			return ""
		}

		v := m.call(s, text, given)
		if changed, ok := v.(string); ok {
			return s.limitText(changed)
		}
		return v
	}
}

func dictMethod(d *dict, name string) func(*state, args) any {
	switch name {
	case "items":
		return func(s *state, a args) any {
			a.bind(s, name)
			return s.pairs(d)
		}
	case "keys":
		return func(s *state, a args) any {
			a.bind(s, name)
			return &list{items: d.keys}
		}
	case "values":
		return func(s *state, a args) any {
			a.bind(s, name)
			return &list{items: s.valuesOf(d)}
		}
	case "get":
		return func(s *state, a args) any {
			given := a.bind(s, name, "key", "default")
			if !s.countRead(given[0]) {
				return nil
			}

			if v, ok := d.values[given[0]]; ok {
				return v
			}
			if isMissing(given[1]) {
				return nil
			}
			return given[1]
		}
	}

	return nil
}

func listMethod(l *list, name string) func(*state, args) any {
	equalTo := func(s *state, v any) func(any) bool {
		return func(item any) bool { return s.equal(item, v) }
	}

	switch name {
	case "index":
		return func(s *state, a args) any {
			value := a.bind(s, name, "value")[0]
			i := slices.IndexFunc(l.items, equalTo(s, value))
			if i < 0 {
				s.fail("index(): no such item in the list")
			}
			return int64(i)
		}
	case "count":
		return func(s *state, a args) any {
			n := int64(0)
			matches := equalTo(s, a.bind(s, name, "value")[0])
			for _, item := range l.items {
				if matches(item) {
					n++
				}
			}
			return n
		}
	}
	return nil
}

// pairs returns the keys and values of a mapping as tuples.
func (s *state) pairs(d *dict) *list {
	l := &list{}
	for _, key := range d.keys {
		if !s.countSteps(1) {
			break
		}
		l.items = append(l.items, &list{items: []any{key, d.values[key]}, tuple: true})
	}
	return l
}

func (s *state) valuesOf(d *dict) (values []any) {
	if !s.countSteps(len(d.keys)) {
		return nil
	}

	for _, key := range d.keys {
		values = append(values, d.values[key])
	}
	return values
}

// requiredText returns a required string argument.
func (s *state) requiredText(what string, v any) string {
	text, ok := v.(string)
	if !ok {
		s.fail("%s() needs a string", what)
	}
	return text
}

// cutset returns a function that reports whether to strip a character: white space by default,
// else the characters of the string v.
func (s *state) cutset(v any) func(rune) bool {
	if isUnset(v) {
		return isSpace
	}
	chars := s.requiredText("strip", v)
	return func(r rune) bool { return s.spend(len(chars)) && strings.ContainsRune(chars, r) }
}

// anyAffix implements startswith and endswith. v is a string or a tuple of alternatives.
func (s *state) anyAffix(text string, v any, has func(text, part string) bool) bool {
	if l, ok := v.(*list); ok && l.tuple {
		return slices.ContainsFunc(l.items, func(item any) bool {
			return s.countRead(item) && has(text, s.requiredText("startswith", item))
		})
	}
	return has(text, s.requiredText("startswith", v))
}

func (s *state) replace(text string, a []any) any {
	old := s.requiredText("replace", a[0])
	new := s.requiredText("replace", a[1])
	count := s.number("replace", a[2], -1)

	n := strings.Count(text, old)
	if !s.countBytes(len(text) + n*max(0, len(new)-len(old))) {
		return ""
	}
	return strings.Replace(text, old, new, int(min(count, maxText)))
}

// split implements split and rsplit. It calls atSep if a separator is given, and otherwise atSpace.
func (s *state) split(text string, a []any, atSep func(text, sep string, n int) []string, atSpace func(text string, n int) []string) any {
	// Limit the number of splits to what the rendering's work budget can pay for, so that a long text cannot allocate
	// a huge list.
	maxSplits := s.number("split", a[1], -1)
	budget := s.remainingSteps()
	if maxSplits < 0 || maxSplits > budget {
		maxSplits = budget
	}

	var parts []string
	if isUnset(a[0]) {
		parts = atSpace(text, int(maxSplits)+1)
	} else {
		sep := s.requiredText("split", a[0])
		if sep == "" {
			s.fail("split() with an empty separator")
			return nil
		}

		splits := min(maxSplits, int64(strings.Count(text, sep)))
		parts = atSep(text, sep, int(splits)+1)
	}

	// If the budget has cut the splitting short, the result is wrong. But there are then budget+1 parts, so charging
	// for them exceeds the budget, and the rendering fails instead of using that result.
	if !s.countSteps(len(parts)) {
		return nil
	}
	return listOfStrings(parts)
}

func listOfStrings(parts []string) *list {
	l := &list{}
	for _, p := range parts {
		l.items = append(l.items, p)
	}
	return l
}

// join converts items to strings and joins them.
func (s *state) join(items []any, sep string) string {
	size := 0
	parts := make([]string, 0, len(items))
	for _, item := range items {
		parts = append(parts, s.str(item))
		size += len(parts[len(parts)-1]) + len(sep)
	}

	if !s.countSteps(len(items)) || !s.countBytes(size) {
		return ""
	}
	return strings.Join(parts, sep)
}
