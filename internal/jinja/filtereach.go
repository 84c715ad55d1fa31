package jinja

import (
	"strconv"
	"strings"
)

// attribute returns an attribute of a value. name can be a path such as "a.b.0".
func (s *state) attribute(v, name any) any {
	text, ok := name.(string)
	if !ok {
		return s.at(v, name)
	}

	for key := range strings.SplitSeq(text, ".") {
		if !s.spend(nodeWork) {
			return nil
		}
		if i, err := strconv.ParseInt(key, 10, 64); err == nil {
			v = s.at(v, i)
		} else {
			v = s.at(v, key)
		}
	}
	return v
}

// attributes returns the named attribute of each item, or def for an item that lacks it.
func (s *state) attributes(items []any, name, def any) []any {
	var values []any
	for _, item := range items {
		if !s.countSteps(1) {
			return nil
		}

		v := s.attribute(item, name)
		if isUndefined(v) && !isMissing(def) {
			v = def
		}
		values = append(values, v)
	}
	return values
}

// mapped implements the filters map(attribute="name") and map("filter", args).
func mapped(s *state, v any, a args) any {
	items := s.items(v)
	if len(a.plain) == 0 {
		given := a.bind(s, "map", "attribute", "default")
		attribute := given[0]
		def := given[1]
		if isMissing(attribute) {
			s.fail("map needs a filter or an attribute")
			return nil
		}
		return &list{items: s.attributes(items, attribute, def)}
	}

	name := s.text("map", a.plain[0], "")
	l := &list{}
	for _, item := range items {
		if !s.countSteps(1) {
			return nil
		}
		l.items = append(l.items, s.filter(name, item, args{plain: a.plain[1:], named: a.named}))
	}
	return l
}

// Values for the keep argument of state.choose. Jinja's filter "select" keeps the items that pass a test, and its filter
// "reject" keeps those that fail it.
const (
	keepPassing = true
	keepFailing = false
)

// selected implements the filters select and reject.
func (s *state) selected(v any, a args, keep bool) any {
	return s.choose(v, a.plain, keep, func(item any) any { return item })
}

// selectedBy implements the filters selectattr and rejectattr.
func (s *state) selectedBy(v any, a args, keep bool) any {
	if len(a.plain) == 0 {
		s.fail("selectattr needs the name of an attribute")
		return nil
	}
	return s.choose(v, a.plain[1:], keep, func(item any) any { return s.attribute(item, a.plain[0]) })
}

// choose applies a test to value(item) for each item of v, and keeps the passing or the failing items. test holds
// the test's name and arguments, such as ["equalto", "user"]. If test is empty, truthy values pass.
func (s *state) choose(v any, test []any, keep bool, value func(any) any) any {
	l := &list{}
	for _, item := range s.items(v) {
		if !s.countSteps(1) {
			return nil
		}

		passes := false
		if len(test) == 0 {
			passes = truth(value(item))
		} else {
			passes = s.test(s.text("select", test[0], ""), value(item), test[1:])
		}
		if passes == keep {
			l.items = append(l.items, item)
		}
	}
	return l
}
