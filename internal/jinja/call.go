package jinja

import (
	"slices"
	"strings"
)

// argument is an argument of a call in the template; name is "" for a positional one.
type argument struct {
	name  string
	value expr
}

// args are the evaluated arguments of a call.
type args struct {
	plain []any // positional arguments
	named []Pair
}

// missing is the value of a parameter without an argument.
type missing struct{}

func isMissing(v any) bool { return hasType[missing](v) }

// isUnset reports whether an argument is missing or none.
func isUnset(v any) bool { return v == nil || isMissing(v) }

// call is the expression function(a, name=b).
type call struct {
	fn   expr
	args []argument
}

func (x *call) eval(s *state, c *scope) any {
	f := s.eval(x.fn, c)
	given := evalArgs(s, c, x.args)
	if s.err != nil {
		return nil
	}

	fn, ok := f.(*function)
	if !ok {
		s.fail("%s cannot be called", kindOf(f))
		return nil
	}
	return fn.fn(s, given)
}

func evalArgs(s *state, c *scope, list []argument) (a args) {
	for _, arg := range list {
		v := s.eval(arg.value, c)
		if arg.name == "" {
			a.plain = append(a.plain, v)
		} else {
			a.named = append(a.named, Pair{Key: arg.name, Value: v})
		}
	}
	return a
}

// bind matches the arguments with params, and returns a value for each parameter, which may be missing. what is the
// function's name, for errors.
func (a args) bind(s *state, what string, params ...string) []any {
	values := make([]any, len(params))
	for i := range values {
		values[i] = missing{}
	}

	if len(a.plain) > len(params) {
		s.fail("%s takes at most %d arguments, not %d", what, len(params), len(a.plain))
		return values
	}
	if !s.spend(readWork * len(params) * len(a.named)) {
		return values
	}

	copy(values, a.plain)
	for _, n := range a.named {
		i := slices.Index(params, n.Key)
		switch {
		case i < 0:
			s.fail("%s has no parameter %s, only %s", what, n.Key, strings.Join(params, ", "))
		case i < len(a.plain) || !isMissing(values[i]):
			s.fail("%s got the parameter %s twice", what, n.Key)
		default:
			values[i] = n.Value
		}
	}

	return values
}

// text returns the string value of a parameter, or def if it is missing or none.
func (s *state) text(what string, v any, def string) string {
	switch v := v.(type) {
	case string:
		return v
	case nil, missing:
		return def
	}
	s.fail("%s: %s, expected a string", what, kindOf(v))
	return ""
}

// number returns the integer value of a parameter, or def if it is missing or none.
func (s *state) number(what string, v any, def int64) int64 {
	switch v := v.(type) {
	case int64:
		return v
	case nil, missing:
		return def
	}
	s.fail("%s: %s, expected an integer", what, kindOf(v))
	return 0
}

// filtered is the expression "value | filter(args)".
type filtered struct {
	value expr
	name  string
	args  []argument
}

func (x *filtered) eval(s *state, c *scope) any {
	v := s.eval(x.value, c)
	a := evalArgs(s, c, x.args)
	if s.err != nil {
		return nil
	}
	return s.filter(x.name, v, a)
}

func (s *state) filter(name string, v any, a args) any {
	f := filters[name]
	if f == nil {
		s.fail("filter %q is not supported", name)
	}
	if !s.read(name, v) || !s.read(a.plain...) {
		return nil
	}
	return f(s, v, a)
}

// tested is the expression "value is test(args)".
type tested struct {
	value expr
	name  string
	args  []argument
}

func (x *tested) eval(s *state, c *scope) any {
	v := s.eval(x.value, c)
	a := evalArgs(s, c, x.args)
	if s.err != nil {
		return nil
	}
	return s.test(x.name, v, a.plain)
}

func (s *state) test(name string, v any, a []any) bool {
	t, ok := tests[name]
	if !ok {
		s.fail("test %q is not supported", name)
		return false
	}
	if len(a) != t.args {
		s.fail("test %q takes %d arguments, not %d", name, t.args, len(a))
		return false
	}
	if !s.read(name, v) || !s.read(a...) {
		return false
	}

	var arg any
	if len(a) > 0 {
		arg = a[0]
	}
	return t.is(s, v, arg)
}
