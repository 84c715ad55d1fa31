package jinja

import "unicode/utf8"

// expr is an expression. eval returns no error: it stores errors in the state, and then its
// value must be ignored.
type expr interface{ eval(*state, *scope) any }

type constant struct{ value any }

func (x constant) eval(*state, *scope) any { return x.value }

type variable struct{ name string }

func (x *variable) eval(_ *state, c *scope) any { return c.get(x.name) }

// listOf is a list literal [a, b], or a tuple literal (a, b).
type listOf struct {
	items []expr
	tuple bool
}

func (x *listOf) eval(s *state, c *scope) any {
	l := &list{tuple: x.tuple}
	for _, item := range x.items {
		l.items = append(l.items, s.eval(item, c))
	}
	return l
}

// dictOf is a mapping literal {a: b}.
type dictOf struct{ keys, values []expr }

func (x *dictOf) eval(s *state, c *scope) any {
	d := newDict()
	for i := range x.keys {
		if key := s.eval(x.keys[i], c); s.checkKey(key) {
			d.set(key, s.eval(x.values[i], c))
		}
	}
	return d
}

// checkKey reports whether a value can be the key of a mapping. If it cannot, checkKey records an error.
func (s *state) checkKey(v any) bool {
	switch v.(type) {
	case nil, bool, int64, float64, string:
		return s.countRead(v)
	}
	s.fail("%s cannot be the key of a mapping", kindOf(v))
	return false
}

// conditional is the expression "yes if test else no".
type conditional struct{ test, yes, no expr }

func (x *conditional) eval(s *state, c *scope) any {
	switch {
	case truth(s.eval(x.test, c)):
		return s.eval(x.yes, c)
	case x.no == nil:
		return undefined{what: "an if without else"}
	}
	return s.eval(x.no, c)
}

// logic is the expression "a and b" or "a or b". As in Python, its value is one of the operands, not a boolean.
type logic struct {
	or   bool
	a, b expr
}

func (x *logic) eval(s *state, c *scope) any {
	// A true first operand decides an "or", and a false one decides an "and".
	a := s.eval(x.a, c)
	if truth(a) == x.or {
		return a
	}
	return s.eval(x.b, c)
}

type not struct{ x expr }

func (x *not) eval(s *state, c *scope) any { return !truth(s.eval(x.x, c)) }

// compare is a chain of comparisons, such as a < b <= c.
type compare struct {
	first expr
	rest  []operand
}

type operand struct {
	op string
	x  expr
}

func (x *compare) eval(s *state, c *scope) any {
	a := s.eval(x.first, c)
	for _, r := range x.rest {
		b := s.eval(r.x, c)
		if !s.compare(r.op, a, b) {
			return false
		}
		a = b
	}
	return true
}

// arithmetic is a binary operation such as a + b.
type arithmetic struct {
	op   string
	a, b expr
}

func (x *arithmetic) eval(s *state, c *scope) any {
	a := s.eval(x.a, c)
	b := s.eval(x.b, c)
	if s.err != nil {
		return nil
	}
	return s.arithmetic(x.op, a, b)
}

// field is the expression value.name. It looks for a method first, and then for an item.
type field struct {
	x    expr
	name string
}

func (x *field) eval(s *state, c *scope) any {
	v := s.eval(x.x, c)
	if f := s.method(v, x.name); f != nil {
		return f
	}
	return s.at(v, x.name)
}

// item is the expression value[key]. It looks for an item first, and then for a method.
type item struct{ x, key expr }

func (x *item) eval(s *state, c *scope) any {
	v := s.eval(x.x, c)
	key := s.eval(x.key, c)

	found := s.at(v, key)
	name, isName := key.(string)
	lacksItem := found == any(undefined{what: name})
	if isName && lacksItem {
		if f := s.method(v, name); f != nil {
			return f
		}
	}
	return found
}

// at returns the item of a value for a key, or undefined if there is none.
func (s *state) at(v, key any) any {
	if !s.countRead(key) {
		return nil
	}

	name, isName := key.(string)
	i, isIndex := key.(int64)
	switch v := v.(type) {
	case undefined:
		s.fail("%s is not defined, so it has no %v", v.what, s.str(key))
	case *dict:
		if found, ok := v.values[key]; ok {
			return found
		}
	case *namespace:
		if found, ok := v.values[name]; ok && isName {
			return found
		}
	case *loop:
		return v.field(name)
	case *list:
		i = fromEnd(i, len(v.items))
		if isIndex && i >= 0 && i < int64(len(v.items)) {
			return v.items[i]
		}
	case string:
		if isIndex && s.countRead(v) {
			return runeAt(v, i)
		}
	}

	if isName {
		return undefined{what: name}
	}
	return undefined{what: "item " + s.str(key)}
}

// fromEnd converts a negative index, which counts from the end, to one from the start.
func fromEnd(i int64, n int) int64 {
	if i < 0 {
		return i + int64(n)
	}
	return i
}

func runeAt(text string, i int64) any {
	i = fromEnd(i, utf8.RuneCountInString(text))
	for _, r := range text {
		if i == 0 {
			return string(r)
		}
		i--
	}
	return undefined{what: "a character after the end"}
}

// slice is the expression value[from:to:step].
type slice struct {
	x      expr
	bounds [3]expr
}

// These are the indexes into slice.bounds.
const (
	sliceStart = iota
	sliceEnd
	sliceStep
)

func (x *slice) eval(s *state, c *scope) any {
	v := s.eval(x.x, c)
	items := s.items(v)
	step := x.bound(s, c, sliceStep, 1)
	if step == 0 {
		s.fail("a slice with a step of 0")
	}
	if s.err != nil {
		return nil
	}

	n := int64(len(items))
	defaultFrom := int64(0)
	defaultTo := n
	if step < 0 {
		defaultFrom = n - 1
		defaultTo = -1
	}
	from := x.clamped(s, c, sliceStart, defaultFrom, n, step)
	to := x.clamped(s, c, sliceEnd, defaultTo, n, step)

	var kept []any
	for i := from; isBefore(i, to, step); i += step {
		kept = append(kept, items[i])
	}
	s.countSteps(len(kept))

	switch v := v.(type) {
	case string:
		return s.join(kept, "")
	case *list:
		return &list{items: kept, tuple: v.tuple}
	}
	s.fail("%s cannot be sliced", kindOf(v))
	return nil
}

// isBefore reports whether a counter i that advances by step has not yet reached end.
func isBefore(i, end, step int64) bool {
	return (step > 0 && i < end) || (step < 0 && i > end)
}

// bound evaluates the slice's start, end or step. It returns def if that bound is omitted.
func (x *slice) bound(s *state, c *scope, which int, def int64) int64 {
	if x.bounds[which] == nil {
		return def
	}

	switch v := s.eval(x.bounds[which], c).(type) {
	case nil:
		return def
	case int64:
		return min(max(v, -maxText), maxText)
	default:
		s.fail("%s as a bound of a slice, expected an integer", kindOf(v))
		return def
	}
}

// clamped evaluates the slice's start or end, and clamps it to a sequence of n items as Python does. It returns def,
// without clamping, if the template omits that bound.
func (x *slice) clamped(s *state, c *scope, which int, def, n, step int64) int64 {
	const omitted = -maxText - 1 // no real bound has this value, because x.bound limits them to ±maxText
	v := x.bound(s, c, which, omitted)
	if v == omitted {
		return def
	}

	low := int64(0)
	high := n
	if step < 0 {
		low = -1
		high = n - 1
	}
	return min(max(fromEnd(v, int(n)), low), high)
}
