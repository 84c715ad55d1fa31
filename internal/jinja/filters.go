package jinja

import (
	"cmp"
	"math"
	"slices"
	"strings"
)

var filters map[string]func(s *state, v any, a args) any

// The table is filled in init to avoid an initialization cycle, because the filter "map" looks up other filters in it.
func init() {
	filters = map[string]func(s *state, v any, a args) any{
		"abs": func(s *state, v any, a args) any {
			a.bind(s, "abs")
			if n, ok := v.(int64); ok {
				return max(n, -n)
			}
			return math.Abs(s.requiredNumber("abs", v))
		},
		"capitalize": methodFilter("capitalize"),
		"lower":      methodFilter("lower"),
		"upper":      methodFilter("upper"),
		"title": func(s *state, v any, a args) any {
			a.bind(s, "title")
			inWord := func(r rune) bool { return !isSpace(r) && !strings.ContainsRune("-([{<", r) }
			return s.limitText(title(s.str(v), inWord))
		},
		"trim":    methodFilter("strip"),
		"replace": methodFilter("replace"),
		"string":  func(s *state, v any, a args) any { return s.str(v) },
		"safe":    func(s *state, v any, a args) any { return v },
		"list":    func(s *state, v any, a args) any { return &list{items: s.items(v)} },
		"length":  func(s *state, v any, a args) any { return int64(s.length(v)) },
		"count":   func(s *state, v any, a args) any { return int64(s.length(v)) },
		"items":   itemsOf,
		"default": orDefault,
		"d":       orDefault,
		"first": func(s *state, v any, a args) any {
			return itemOrUndefined(s.items(v), 0, "the first item of an empty list")
		},
		"last": func(s *state, v any, a args) any {
			items := s.items(v)
			return itemOrUndefined(items, len(items)-1, "the last item of an empty list")
		},
		"int":        toInt,
		"float":      toFloat,
		"round":      round,
		"join":       joinItems,
		"reverse":    reversed,
		"sort":       sorted,
		"unique":     unique,
		"dictsort":   dictSorted,
		"sum":        sum,
		"min":        func(s *state, v any, a args) any { return s.extreme("min", v, a, -1) },
		"max":        func(s *state, v any, a args) any { return s.extreme("max", v, a, 1) },
		"map":        mapped,
		"select":     func(s *state, v any, a args) any { return s.selected(v, a, keepPassing) },
		"reject":     func(s *state, v any, a args) any { return s.selected(v, a, keepFailing) },
		"selectattr": func(s *state, v any, a args) any { return s.selectedBy(v, a, keepPassing) },
		"rejectattr": func(s *state, v any, a args) any { return s.selectedBy(v, a, keepFailing) },
		"indent":     indented,
		"format":     formatFilter,
		"tojson":     toJSON,
	}
}

// methodFilter returns a filter that converts its value to a string and calls a string method.
func methodFilter(method string) func(*state, any, args) any {
	return func(s *state, v any, a args) any {
		return s.method(s.str(v), method).fn(s, a)
	}
}

// requiredNumber returns v as a number. If it is not one, it records an error that starts with the given filter name.
func (s *state) requiredNumber(what string, v any) float64 {
	n, ok := asFloat(v)
	if !ok {
		s.fail("%s: %s, expected a number", what, kindOf(v))
	}
	return n
}

func itemsOf(s *state, v any, a args) any {
	if d, ok := v.(*dict); ok {
		return s.pairs(d)
	}

	if !isUndefined(v) {
		s.fail("items: %s, expected a mapping", kindOf(v))
	}
	return &list{}
}

func orDefault(s *state, v any, a args) any {
	given := a.bind(s, "default", "default_value", "boolean")
	def := given[0]
	if isMissing(def) {
		def = ""
	}

	replacesFalse := truth(given[1])
	if isUndefined(v) || (replacesFalse && !truth(v)) {
		return def
	}
	return v
}

// itemOrUndefined returns items[i], or undefined if there are no items.
func itemOrUndefined(items []any, i int, what string) any {
	if len(items) == 0 {
		return undefined{what: what}
	}
	return items[i]
}

func joinItems(s *state, v any, a args) any {
	given := a.bind(s, "join", "d", "attribute")
	separator := given[0]
	attribute := given[1]

	items := s.items(v)
	if !isUnset(attribute) {
		items = s.attributes(items, attribute, missing{})
	}
	return s.join(items, s.text("join", separator, ""))
}

func reversed(s *state, v any, a args) any {
	a.bind(s, "reverse")

	items := slices.Clone(s.items(v))
	slices.Reverse(items)
	if !s.countSteps(len(items)) {
		return nil
	}

	if hasType[string](v) {
		return s.join(items, "")
	}
	return &list{items: items}
}

// foldCase converts a string to lower case, for comparisons that ignore case.
func (s *state) foldCase(v any) any {
	if text, ok := v.(string); ok && s.countRead(v) {
		return strings.ToLower(text)
	}
	return v
}

// sortItems returns the items sorted by a key. The sort is stable.
func (s *state) sortItems(items []any, reverse bool, key func(any) any) []any {
	if !s.countSteps(len(items)) {
		return nil
	}

	items = slices.Clone(items)
	slices.SortStableFunc(items, func(a, b any) int {
		if s.err != nil {
			return 0
		}
		if reverse {
			return -s.order(key(a), key(b))
		}
		return s.order(key(a), key(b))
	})
	return items
}

// keyOf returns a function from an item to the key by which it is sorted and compared.
func (s *state) keyOf(caseSensitive, attribute any) func(any) any {
	return func(v any) any {
		if !isUnset(attribute) {
			v = s.attribute(v, attribute)
		}
		if !truth(caseSensitive) {
			v = s.foldCase(v)
		}
		return v
	}
}

func sorted(s *state, v any, a args) any {
	given := a.bind(s, "sort", "reverse", "case_sensitive", "attribute")
	reverse := truth(given[0])
	key := s.keyOf(given[1], given[2])
	return &list{items: s.sortItems(s.items(v), reverse, key)}
}

func dictSorted(s *state, v any, a args) any {
	given := a.bind(s, "dictsort", "case_sensitive", "by", "reverse")
	d, ok := v.(*dict)
	by := s.text("dictsort", given[1], "key")
	if !ok || (by != "key" && by != "value") {
		s.fail(`dictsort needs a mapping, and by must be "key" or "value"`)
		return nil
	}

	indexInPair := 0
	if by == "value" {
		indexInPair = 1
	}
	key := s.keyOf(given[0], missing{})
	pairKey := func(pair any) any { return key(pair.(*list).items[indexInPair]) }
	reverse := truth(given[2])
	return &list{items: s.sortItems(s.pairs(d).items, reverse, pairKey)}
}

func unique(s *state, v any, a args) any {
	given := a.bind(s, "unique", "case_sensitive", "attribute")
	key := s.keyOf(given[0], given[1])

	var kept, seen []any
	for _, item := range s.items(v) {
		k := key(item)
		if !s.countSteps(1) || slices.ContainsFunc(seen, func(other any) bool { return s.equal(k, other) }) {
			continue
		}
		kept = append(kept, item)
		seen = append(seen, k)
	}
	return &list{items: kept}
}

// extreme returns the smallest item (sign -1) or the largest (sign 1).
func (s *state) extreme(filter string, v any, a args, sign int) any {
	given := a.bind(s, filter, "case_sensitive", "attribute")
	key := s.keyOf(given[0], given[1])

	items := s.items(v)
	if len(items) == 0 {
		return undefined{what: "the minimum or maximum of an empty list"}
	}

	best := items[0]
	for _, item := range items[1:] {
		if s.countSteps(1) && cmp.Compare(s.order(key(item), key(best)), 0) == sign {
			best = item
		}
	}
	return best
}

func sum(s *state, v any, a args) any {
	given := a.bind(s, "sum", "attribute", "start")
	attribute := given[0]
	total := given[1]
	if isMissing(total) {
		total = int64(0)
	}

	for _, item := range s.items(v) {
		if !isUnset(attribute) {
			item = s.attribute(item, attribute)
		}
		total = s.arithmetic("+", total, item)
		if !s.countSteps(1) {
			return nil
		}
	}
	return total
}

func indented(s *state, v any, a args) any {
	given := a.bind(s, "indent", "width", "first", "blank")
	indent := s.indentBy("indent", given[0], "    ")

	text := s.str(v)
	n := strings.Count(text, "\n") + 1
	if !s.countSteps(n) || !s.countBytes(len(text)+len(indent)*n) {
		return ""
	}

	lines := strings.Split(text, "\n")
	indentsFirst := truth(given[1])
	indentsBlank := truth(given[2])
	for i := range lines {
		isIndented := indentsBlank || lines[i] != ""
		if i == 0 {
			isIndented = indentsFirst
		}
		if isIndented {
			lines[i] = indent + lines[i]
		}
	}
	return strings.Join(lines, "\n")
}

// indentBy converts a filter's indentation argument v, which is a number of spaces or a string, to the text to indent
// with. It returns def if the argument was omitted.
func (s *state) indentBy(what string, v any, def string) string {
	if n, ok := v.(int64); ok {
		return strings.Repeat(" ", int(min(max(n, 0), 1000)))
	}
	return s.text(what, v, def)
}
