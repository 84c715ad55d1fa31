package job

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Template formats a record as the model's input. As in Python's str.format, {name} stands for a column, and {{ and }} for
// braces.
type Template string

// NoTemplate turns the automatic template off, so that the input columns reach the model unchanged.
const NoTemplate Template = "none"

// placeholder matches the parts of a template that are not plain text. Its capture group is a column's name.
var placeholder = regexp.MustCompile(`\{\{|\}\}|\{([^{}]+)\}|[{}]`)

// TemplateFor returns a template with a line "name: {name}" for each column.
func TemplateFor(columns []string) Template {
	var lines []string
	for _, name := range columns {
		lines = append(lines, name+": {"+name+"}")
	}
	return Template(strings.Join(lines, "\n"))
}

// Columns returns the columns in the order in which they first appear.
func (t Template) Columns() (names []string) {
	for _, m := range placeholder.FindAllStringSubmatch(string(t), -1) {
		if m[1] != "" && !slices.Contains(names, m[1]) {
			names = append(names, m[1])
		}
	}
	return names
}

// Fill replaces each placeholder with its column's value. Braces in a value are not interpreted.
func (t Template) Fill(value func(column string) string) string {
	return placeholder.ReplaceAllStringFunc(string(t), func(part string) string {
		if isBrace(part) {
			return part[:1]
		}
		return value(part[1 : len(part)-1])
	})
}

// Literals returns the texts before, between and after the placeholders.
func (t Template) Literals() []string {
	const gap = "\x00"
	return strings.Split(t.Fill(func(string) string { return gap }), gap)
}

// Matches reports whether a text is the template with its columns filled in, as "Review: good" is for "Review: {text}". It returns
// false for a template of only placeholders and spaces, because a match would prove nothing.
func (t Template) Matches(text string) bool {
	parts := t.Literals()
	if strings.TrimSpace(strings.Join(parts, "")) == "" {
		return false
	}

	rest, ok := strings.CutPrefix(text, parts[0])
	if !ok {
		return false
	}

	last := len(parts) - 1
	for i := 1; i < last; i++ {
		if _, rest, ok = strings.Cut(rest, parts[i]); !ok {
			return false
		}
	}
	return strings.HasSuffix(rest, parts[last])
}

// isBrace reports whether a match of placeholder is a single or a doubled brace, and not a column.
func isBrace(match string) bool { return len(match) <= 2 }

// Check returns an error if the template has a single brace, or no column.
func (t Template) Check() error {
	for _, part := range placeholder.FindAllString(string(t), -1) {
		if len(part) == 1 {
			return fmt.Errorf("%q has a single %s; expected {column}, or %[2]s%[2]s for a brace", t, part)
		}
	}

	if t.Columns() == nil {
		return fmt.Errorf(`%q has no column; expected a text such as "Q: {question}"`, t)
	}
	return nil
}

// Renamed returns the template with its columns renamed. names must have an entry for each of t.Columns().
func (t Template) Renamed(names []string) Template {
	old := t.Columns()
	return Template(placeholder.ReplaceAllStringFunc(string(t), func(part string) string {
		if isBrace(part) {
			return part
		}

		column := part[1 : len(part)-1]
		return "{" + names[slices.Index(old, column)] + "}"
	}))
}

// InPlaceOf matches the columns of new records to the columns that a model was trained on, and returns them in
// the trained order. Equal names are matched first. The other columns fill the remaining positions in order.
// For example, trained [title, body] and columns [body, subject] give [subject, body].
func InPlaceOf(trained, columns []string) []string {
	others := slices.DeleteFunc(slices.Clone(columns), func(name string) bool { return slices.Contains(trained, name) })

	placed := slices.Clone(trained)
	for i, name := range trained {
		if !slices.Contains(columns, name) && len(others) > 0 {
			placed[i] = others[0]
			others = others[1:]
		}
	}
	return placed
}
