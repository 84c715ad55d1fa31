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

// bind matches positional and named arguments with the parameter names in params, as Python does. It returns a
// value for each parameter, which is missing{} if no argument was given. The function's name is used in errors.
func (a args) bind(s *state, funcName string, params ...string) []any {
	values := make([]any, len(params))
	for i := range values {
		values[i] = missing{}
	}

	if len(a.plain) > len(params) {
		s.fail("%s takes at most %d arguments, not %d", funcName, len(params), len(a.plain))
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
			s.fail("%s has no parameter %s, only %s", funcName, n.Key, strings.Join(params, ", "))
		case i < len(a.plain) || !isMissing(values[i]):
			s.fail("%s got the parameter %s twice", funcName, n.Key)
		default:
			values[i] = n.Value
		}
	}

	return values
}

// text checks that the argument v is a string, and returns it. It returns def if v was omitted or is none.
func (s *state) text(funcName string, v any, def string) string {
	switch v := v.(type) {
	case string:
		return v
	case nil, missing:
		return def
	}
	s.fail("%s: %s, expected a string", funcName, kindOf(v))
	return ""
}

// number checks that the argument v is an integer, and returns it. It returns def if v was omitted or is none.
func (s *state) number(funcName string, v any, def int64) int64 {
	switch v := v.(type) {
	case int64:
		return v
	case nil, missing:
		return def
	}
	s.fail("%s: %s, expected an integer", funcName, kindOf(v))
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
		return nil
	}
	if !s.countRead(name, v) || !s.countRead(a.plain...) {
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
	if !s.countRead(name, v) || !s.countRead(a...) {
		return false
	}

	var arg any
	if len(a) > 0 {
		arg = a[0]
	}
	return t.is(s, v, arg)
}
