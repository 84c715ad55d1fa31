package jinja

import (
	"encoding/json"
	"fmt"
	"strings"
)

// Template is a parsed template. It is safe for concurrent use.
type Template struct {
	body      []node
	variables map[string]bool
}

// Reads reports whether any expression in the template refers to the named variable.
func (t *Template) Reads(name string) bool { return t.variables[name] }

// Parse parses a template. Syntax errors include the line number.
func Parse(source string) (*Template, error) {
	if len(source) > maxSource {
		return nil, fmt.Errorf("the template has %d bytes; the limit is %d", len(source), maxSource)
	}

	tokens, err := lex(source)
	if err != nil {
		return nil, err
	}

	p := &parser{tokens: tokens, variables: map[string]bool{}}
	body := p.body()
	if p.err == nil && p.peek().kind != tokenEnd {
		p.fail("end tag %s without a start tag", p.peek())
	}
	return &Template{body: body, variables: p.variables}, p.err
}

// Pair is one entry of a Dict.
type Pair struct {
	Key   string
	Value any
}

// Dict is a mapping that keeps its order, as Python's do. If a key comes twice, the last value counts.
type Dict []Pair

// Map returns the values by their keys.
func (d Dict) Map() map[string]any {
	m := make(map[string]any, len(d))
	for _, p := range d {
		m[p.Key] = p.Value
	}
	return m
}

// Render returns the text of a template. The values may be nil, bool, int, json.Number,
// string, []any, Dict and Prepared.
func (t *Template) Render(values map[string]any) (string, error) {
	return t.render(values, func(earned int) int { return min(maxWork, stepWork*(baseSteps+earned)) })
}

// render is Render with another budget, which limit computes from the steps that the values have earned.
func (t *Template) render(values map[string]any, limit func(earned int) int) (string, error) {
	s := &state{out: &strings.Builder{}}
	top := &scope{names: make(map[string]any, len(values)), outer: &scope{names: globals}}
	for name, v := range values {
		top.names[name] = s.fromGo(v)
	}

	s.limit = limit(s.earned)
	s.run(t.body, &scope{names: map[string]any{}, outer: top})
	if s.err != nil {
		return "", s.err
	}
	return s.out.String(), nil
}

// Prepared is a value that has been converted for templates, which never change it. It saves time if many renderings use it.
type Prepared struct {
	value  any
	earned int
}

// Prepare converts a value that Render accepts.
func Prepare(v any) (Prepared, error) {
	s := &state{}
	value := s.fromGo(v)
	return Prepared{value: value, earned: s.earned}, s.err
}

// fromGo converts a Go value to a value of the template.
func (s *state) fromGo(v any) any {
	s.earned += valueSteps

	switch v := v.(type) {
	case nil, bool:
		return v
	case string:
		s.earned += byteSteps * len(v)
		return v
	case int:
		return int64(v)
	case json.Number:
		if whole, err := v.Int64(); err == nil {
			return whole
		}
		number, err := v.Float64()
		if err != nil {
			s.fail("the number %s is out of range", v)
		}
		return number
	case Prepared:
		s.earned += v.earned
		return v.value
	case []any:
		l := &list{items: make([]any, 0, len(v))}
		for _, item := range v {
			l.items = append(l.items, s.fromGo(item))
		}
		return l
	case Dict:
		d := newDict()
		for _, p := range v {
			d.set(p.Key, s.fromGo(p.Value))
		}
		return d
	}

	s.fail("a template cannot use a value of the Go type %T", v)
	return nil
}
