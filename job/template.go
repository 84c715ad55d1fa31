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

// NoTemplate is the template of a dataset whose input columns must not get one: they reach the model unchanged.
const NoTemplate Template = "none"

// placeholder matches the parts of a template that are not plain text. Its capture group is a column's name.
var placeholder = regexp.MustCompile(`\{\{|\}\}|\{([^{}]+)\}|[{}]`)

// TemplateFor returns the template that has a line for each column, with its name.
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

// Fill returns the text with the value of each column. Braces in a value have no meaning.
func (t Template) Fill(value func(column string) string) string {
	return placeholder.ReplaceAllStringFunc(string(t), func(part string) string {
		if len(part) <= 2 {
			return part[:1]
		}
		return value(part[1 : len(part)-1])
	})
}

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

// Renamed returns the template with other names for its Columns. It must have as many.
func (t Template) Renamed(names []string) Template {
	old := t.Columns()
	return Template(placeholder.ReplaceAllStringFunc(string(t), func(part string) string {
		if len(part) <= 2 {
			return part
		}
		return "{" + names[slices.Index(old, part[1:len(part)-1])] + "}"
	}))
}

// InPlaceOf returns the columns of new records in the order of as many that a model was trained on. A known name keeps
// its place, and the others take the free places in their order.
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
