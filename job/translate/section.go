package translate

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"carillon/job"
)

// values are keys with their values.
type values = map[string]any

// section is a group of keys of the other program: the whole recipe, a dataset, or a part of one.
type section struct {
	*recipe
	kind string // what its keys begin with in the table, such as datasets; "" for the whole recipe
	at   string // what they begin with in notes, such as datasets[0]
	line int    // for keys without their own
	from values
	to   values // the result: the recipe, or a dataset of it
	here string // the path of to in the result
	data Survey // of a dataset's files
}

// key is a key with a value.
type key struct {
	*section
	name  string
	value any
}

// rule translates a key. It returns the key's fate, or opened.
type rule func(k key) Note

// opened is not a fate: the keys inside have their own.
var opened = Note{Fate: -1}

// translate gives each key with a value exactly one note.
func (s *section) translate() {
	for _, name := range slices.Sorted(maps.Keys(s.from)) {
		k := key{s, name, s.from[name]}
		if k.value == nil {
			continue
		}
		if n := k.rule()(k); n != opened {
			n.Key, n.Value, n.Line = k.path(), short(k.value), k.lineNumber()
			s.notes = append(s.notes, n)
		}
	}
}

func (k key) path() string    { return join(k.at, k.name) }
func (k key) lineNumber() int { return cmp.Or(k.lines[k.path()], k.line) }
func (k key) text() string    { return fmt.Sprint(k.value) }

func join(path, name string) string {
	if path == "" {
		return name
	}
	return path + "." + name
}

// rule returns the key's rule: that of the table, or else what package job knows of the key.
func (k key) rule() rule {
	full := join(k.kind, k.name)
	if strings.Contains(k.name, ".") {
		return unknown
	}
	if i := slices.IndexFunc(table, func(r row) bool { return r.has(k.program, full) }); i >= 0 {
		return table[i].rule
	}
	if job.IsKey(full) {
		return as(k.name)
	}
	if f, ok := job.ForeignKey(full); ok {
		why := strings.ReplaceAll(f.Why, "%s", k.text())
		if f.Kind == job.NoEffect {
			return noEffect(why)
		}
		return refuse(why + "; remove the key")
	}
	return unknown
}

// open translates the keys inside a key. They write to the same part of the result.
func open(k key) Note {
	from, ok := k.value.(values)
	if !ok {
		return refused("expected keys with values")
	}
	inner := *k.section
	inner.kind, inner.at, inner.line, inner.from = join(k.kind, k.name), k.path(), k.lineNumber(), from
	inner.translate()
	return opened
}

// keep writes a key of the result, unless another key has given it another value.
func (s *section) keep(here string, value any, why string) Note {
	if old, ok := s.to[here]; ok && !reflect.DeepEqual(old, value) {
		return refused("another key has set %s to %s; expected one of the two", here, short(old))
	}
	s.to[here] = value
	return Note{Fate: Kept, Here: join(s.here, here), Why: why}
}

func harmless(why string) Note { return Note{Fate: Harmless, Why: why} }

func refused(format string, args ...any) Note {
	return Note{Fate: Refused, Why: fmt.Sprintf(format, args...)}
}

// as keeps a value under another key.
func as(here string) rule { return func(k key) Note { return k.keep(here, k.value, "") } }

// noEffect is for keys that change nothing in the result.
func noEffect(why string) rule { return func(key) Note { return harmless(why) } }

// miss is for features that change only the way of training.
func miss(why string) rule { return ifOn(func(key) Note { return Note{Fate: Missing, Why: why} }) }

// refuse is for features that change the objective or the data.
func refuse(why string) rule { return ifOn(func(key) Note { return refused("%s", why) }) }

var unknown = refuse("the key is unknown here; remove it if it changes neither the objective nor the data")

// ifOn applies a rule unless the value turns its feature off.
func ifOn(do rule) rule {
	return func(k key) Note {
		if isOff(k.value) {
			return harmless("it is off")
		}
		return do(k)
	}
}

// only accepts a key with the value that says what Carillon does anyway.
func only(value any, otherwise string) rule {
	return func(k key) Note {
		if k.value == value {
			return harmless("this is always the case")
		}
		return refused("%s; expected %v", otherwise, value)
	}
}

// unless applies a rule unless another key of its section is on, which then decides.
func unless(other string, do rule) rule {
	return func(k key) Note {
		if !isOff(k.from[other]) {
			return harmless(other + " decides")
		}
		return do(k)
	}
}

// oneOf keeps one of some values, under its name here.
func oneOf(here string, names map[string]string, otherwise string) rule {
	return func(k key) Note {
		if name, ok := names[k.text()]; ok {
			return k.keep(here, name, "")
		}
		return refused("%s; expected one of %s", otherwise, strings.Join(slices.Sorted(maps.Keys(names)), ", "))
	}
}

// isOff reports whether a value turns a feature off.
func isOff(value any) bool {
	switch v := value.(type) {
	case string:
		return slices.Contains([]string{"", "no", "none", "off"}, v)
	case []any:
		return len(v) == 0
	case values:
		return len(v) == 0
	}
	return value == nil || value == false || value == 0 || value == 0.0
}

// number returns a value that is a number, or else 0.
func number(value any) float64 {
	if n, ok := value.(int); ok {
		return float64(n)
	}
	x, _ := value.(float64)
	return x
}

// textOf returns a value that is a text, or else "".
func textOf(value any) string {
	text, _ := value.(string)
	return text
}

// listOf returns the items of a list. Any other value is a list of one.
func listOf(value any) []any {
	if list, ok := value.([]any); ok || value == nil {
		return list
	}
	return []any{value}
}

// namesOf returns the texts of a list, or those between the commas of a text.
func namesOf(value any) (names []string) {
	for _, item := range listOf(value) {
		for name := range strings.SplitSeq(fmt.Sprint(item), ",") {
			names = append(names, strings.TrimSpace(name))
		}
	}
	return names
}
