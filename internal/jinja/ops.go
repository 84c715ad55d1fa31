package jinja

import (
	"math"
	"slices"
	"strings"

	"carillon/internal/strictmath"
)

// compare evaluates a comparison.
func (s *state) compare(op string, a, b any) bool {
	switch op {
	case "==":
		return s.equal(a, b)
	case "!=":
		return !s.equal(a, b)
	case "in":
		return s.contains(b, a)
	case "not in":
		return !s.contains(b, a)
	}

	order := s.order(a, b)
	switch op {
	case "<":
		return order < 0
	case "<=":
		return order <= 0
	case ">":
		return order > 0
	}
	return order >= 0
}

// equal reports whether two values are equal. As in Python, 1, 1.0 and true are all equal.
func (s *state) equal(a, b any) bool {
	defer s.leave()
	if !s.enter() || !s.spend(nodeWork) {
		return false
	}

	if x, ok := asFloat(a); ok {
		y, ok := asFloat(b)
		return ok && x == y
	}

	switch a := a.(type) {
	case undefined:
		_, ok := b.(undefined)
		return ok
	case string:
		b, ok := b.(string)
		return ok && len(a) == len(b) && s.countRead(a) && a == b
	case *list:
		b, ok := b.(*list)
		return ok && a.tuple == b.tuple && slices.EqualFunc(a.items, b.items, s.equal)
	case *dict:
		b, ok := b.(*dict)
		if !ok || len(a.keys) != len(b.keys) {
			return false
		}
		for _, key := range a.keys {
			other, ok := b.values[key]
			if !ok || !s.equal(a.values[key], other) {
				return false
			}
		}
		return true
	}

	return a == b
}

// asFloat converts a number or a boolean.
func asFloat(v any) (float64, bool) {
	if n, ok := asInt(v); ok {
		return float64(n), true
	}
	f, ok := v.(float64)
	return f, ok
}

// asInt converts an integer or a boolean.
func asInt(v any) (int64, bool) {
	switch v := v.(type) {
	case bool:
		if v {
			return 1, true
		}
		return 0, true
	case int64:
		return v, true
	}
	return 0, false
}

// order returns a negative number if a < b, a positive one if a > b, and otherwise 0. After an error it returns 1
// rather than 0, so that an enclosing comparison of two lists stops instead of going on to their next items.
func (s *state) order(a, b any) int {
	defer s.leave()
	if !s.enter() || !s.spend(nodeWork) {
		return 1
	}

	x, aIsNumber := asFloat(a)
	y, bIsNumber := asFloat(b)
	if aIsNumber && bIsNumber {
		switch {
		case x < y:
			return -1
		case x > y:
			return 1
		}
		return 0
	}

	switch a := a.(type) {
	case string:
		if b, ok := b.(string); ok && s.countRead(a) {
			return strings.Compare(a, b)
		}
	case *list:
		if b, ok := b.(*list); ok {
			return slices.CompareFunc(a.items, b.items, s.order)
		}
	}

	s.fail("%s and %s cannot be compared", kindOf(a), kindOf(b))
	return 1
}

// contains implements the operator "in".
func (s *state) contains(v, wanted any) bool {
	switch v := v.(type) {
	case undefined:
		return false
	case string:
		if part, ok := wanted.(string); ok && s.countRead(v, part) {
			return strings.Contains(v, part)
		}
		s.fail("%s cannot be in a string", kindOf(wanted))
		return false
	case *list:
		return slices.ContainsFunc(v.items, func(item any) bool { return s.equal(item, wanted) })
	case *dict:
		if isUndefined(wanted) || !s.checkKey(wanted) {
			return false
		}
		_, ok := v.values[wanted]
		return ok
	}

	s.fail("in: %s has no items", kindOf(v))
	return false
}

// arithmetic evaluates a binary operation.
func (s *state) arithmetic(op string, a, b any) any {
	if op == "~" {
		return s.concat(s.str(a), s.str(b))
	}

	x, aIsNumber := asFloat(a)
	y, bIsNumber := asFloat(b)
	if aIsNumber && bIsNumber {
		i, aIsInt := asInt(a)
		j, bIsInt := asInt(b)
		if aIsInt && bIsInt {
			return s.intArithmetic(op, i, j)
		}
		return s.floatArithmetic(op, x, y)
	}

	switch op {
	case "+":
		if sum := s.add(a, b); sum != nil {
			return sum
		}
	case "*":
		if n, ok := asInt(b); ok {
			return s.repeat(a, n)
		}
		if n, ok := asInt(a); ok {
			return s.repeat(b, n)
		}
	case "%":
		if format, ok := a.(string); ok {
			if l, ok := b.(*list); ok && l.tuple {
				return s.format(format, l.items)
			}
			return s.format(format, []any{b})
		}
	}

	s.fail("%s %s %s is not possible", kindOf(a), op, kindOf(b))
	return nil
}

func (s *state) concat(a, b string) string {
	if !s.countBytes(len(a) + len(b)) {
		return ""
	}
	return a + b
}

// add concatenates two strings or two lists. It returns nil for other values.
func (s *state) add(a, b any) any {
	switch a := a.(type) {
	case string:
		if b, ok := b.(string); ok {
			return s.concat(a, b)
		}
	case *list:
		if b, ok := b.(*list); ok && a.tuple == b.tuple && s.countSteps(len(a.items)+len(b.items)) {
			return &list{items: slices.Concat(a.items, b.items), tuple: a.tuple}
		}
	}
	return nil
}

// repeat returns a string or a list repeated n times.
func (s *state) repeat(v any, n int64) any {
	n = max(n, 0)
	switch v := v.(type) {
	case string:
		if n > maxText || !s.countBytes(len(v)*int(n)) {
			s.exceed("a text is longer than %d bytes", maxText)
			return ""
		}
		return strings.Repeat(v, int(n))
	case *list:
		if !s.countSteps(len(v.items) * int(min(n, maxText))) {
			return nil
		}
		return &list{items: slices.Repeat(v.items, int(n)), tuple: v.tuple}
	}

	s.fail("%s cannot be repeated", kindOf(v))
	return nil
}

// intArithmetic evaluates an operation on two integers.
func (s *state) intArithmetic(op string, a, b int64) any {
	x := float64(a)
	y := float64(b)

	switch {
	case op == "/" || (op == "**" && b < 0):
		return s.floatArithmetic(op, x, y)
	case (op == "//" || op == "%") && b == 0:
		s.fail("%d %s 0: division by zero", a, op)
		return nil
	case op == "//":
		// Python rounds the quotient down, whereas Go rounds it towards zero.
		q := a / b
		if a%b != 0 && (a < 0) != (b < 0) {
			q--
		}
		return q
	case op == "%":
		return ((a % b) + b) % b // In Python, the remainder has the sign of the divisor.
	}

	// The remaining operators are +, -, * and **, for which floatArithmetic cannot fail.
	result := s.floatArithmetic(op, x, y).(float64)
	if math.Abs(result) > maxExactInt {
		s.fail("%d %s %d: the result is too large", a, op, b)
	}
	return int64(result)
}

// floatArithmetic evaluates an operation on two numbers.
func (s *state) floatArithmetic(op string, x, y float64) any {
	if (op == "/" || op == "//" || op == "%") && y == 0 {
		s.fail("%v %s 0: division by zero", x, op)
		return nil
	}

	switch op {
	case "+":
		return x + y
	case "-":
		return x - y
	case "*":
		return x * y
	case "/":
		return x / y
	case "//":
		return math.Floor(x / y)
	case "%":
		return x - float64(y*math.Floor(x/y)) // The conversion prevents a fused multiply-add, which would round differently.
	}
	return strictmath.Pow(x, y)
}
