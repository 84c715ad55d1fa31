package jinja

// test is a predicate that can follow the operator "is".
type test struct {
	args int // number of arguments: 0 or 1
	is   func(s *state, v, arg any) bool
}

// tests are the tests by name. Comparisons have several names.
var tests map[string]*test

func init() {
	kind := func(is func(any) bool) *test {
		return &test{args: 0, is: func(_ *state, v, _ any) bool { return is(v) }}
	}
	op := func(op string) *test {
		return &test{args: 1, is: func(s *state, v, arg any) bool { return s.compare(op, v, arg) }}
	}

	tests = map[string]*test{
		"defined":     kind(func(v any) bool { return !isUndefined(v) }),
		"undefined":   kind(isUndefined),
		"none":        kind(func(v any) bool { return v == nil }),
		"boolean":     kind(hasType[bool]),
		"true":        kind(func(v any) bool { return v == true }),
		"false":       kind(func(v any) bool { return v == false }),
		"integer":     kind(hasType[int64]),
		"float":       kind(hasType[float64]),
		"number":      kind(isNumber),
		"string":      kind(hasType[string]),
		"mapping":     kind(hasType[*dict]),
		"iterable":    kind(isIterable),
		"sequence":    kind(isIterable),
		"callable":    kind(hasType[*function]),
		"lower":       {is: func(s *state, v, _ any) bool { return isCased(s.str(v), lower) }},
		"upper":       {is: func(s *state, v, _ any) bool { return isCased(s.str(v), upper) }},
		"odd":         {is: func(s *state, v, _ any) bool { return s.hasRemainder(v, int64(2), 1) }},
		"even":        {is: func(s *state, v, _ any) bool { return s.hasRemainder(v, int64(2), 0) }},
		"divisibleby": {args: 1, is: func(s *state, v, by any) bool { return s.hasRemainder(v, by, 0) }},
		"sameas":      {args: 1, is: func(s *state, v, other any) bool { return kindOf(v) == kindOf(other) && s.equal(v, other) }},
	}

	comparisons := map[string][]string{
		"==": {"eq", "equalto", "=="},
		"!=": {"ne", "!="},
		"<":  {"lt", "lessthan", "<"},
		"<=": {"le", "<="},
		">":  {"gt", "greaterthan", ">"},
		">=": {"ge", ">="},
		"in": {"in"},
	}
	for sign, names := range comparisons {
		for _, name := range names {
			tests[name] = op(sign)
		}
	}
}

func (s *state) hasRemainder(v, divisor any, remainder int64) bool {
	return s.equal(s.arithmetic("%", v, divisor), remainder)
}

func isNumber(v any) bool {
	_, ok := asFloat(v)
	return ok
}

func isIterable(v any) bool {
	switch v.(type) {
	case undefined, string, *list, *dict:
		return true
	}
	return false
}

// isCased implements Python's islower and isupper: the text must contain a cased letter, and toCase must not change it.
func isCased(text string, toCase func(string) string) bool {
	return toCase(text) == text && lower(text) != upper(text)
}
