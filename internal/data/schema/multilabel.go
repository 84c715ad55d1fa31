package schema

import (
	"slices"
	"strconv"
	"strings"

	"carillon/internal/data/records"
)

// Labels returns the labels in a cell, sorted and each once. The cell is a list (see ListIn), a text with
// s between the labels, or a single label. An empty cell, or null, has none. ok is false for anything else: an object,
// a list of lists, or a truncated list of quoted labels.
func (s Separator) Labels(cell any) (labels []string, ok bool) {
	items, isList := ListIn(cell)
	switch text, isText := cell.(string); {
	case isList || cell == nil:
	case isText && beginsList(text):
		return nil, false
	case isText:
		items = anyOf(s.split(text))
	default:
		items = []any{cell}
	}
	labels, ok = labelsIn(items)
	slices.Sort(labels)
	return slices.DeleteFunc(slices.Compact(labels), func(label string) bool { return label == "" }), ok
}

// beginsList reports whether a text begins like a list of quoted items, or of lists or objects.
func beginsList(text string) bool {
	text = strings.TrimSpace(text)
	return len(text) > 1 && (text[0] == '[' || text[0] == '{') && (isQuote(text[1]) || text[1] == '[' || text[1] == '{')
}

// labelFlags says where records have a 0 or a 1 for each label. It is empty if they name their labels.
type labelFlags struct {
	names  []string // of the labels
	inList bool     // the flags are the items of one field, and names their places; else names are fields
	ticked []string // the fields in which an empty cell is a 0
}

// findFlags returns the flags of the first records: several fields, or lists of one length that have only 0 and 1.
func findFlags(field string, first []records.Record) labelFlags {
	if columns := OutputColumns(field, first); len(columns) > 1 {
		return labelFlags{names: columns, ticked: tickedColumns(columns, first)}
	}
	f := labelFlags{inList: true}
	for _, r := range first {
		cell, _ := records.LookUp(r.Fields, field)
		items, _ := ListIn(cell)
		if len(items) < 2 || f.names != nil && len(items) != len(f.names) || slices.ContainsFunc(items, isNotFlag) {
			return labelFlags{}
		}
		for i := len(f.names); i < len(items); i++ {
			f.names = append(f.names, strconv.Itoa(i))
		}
	}
	return f
}

// tickedColumns returns the columns that have a 1 or nothing. One without any value counts if no other has a 0.
func tickedColumns(columns []string, all []records.Record) []string {
	has := func(column string, flag bool) bool {
		return slices.ContainsFunc(all, func(r records.Record) bool {
			value, _ := records.LookUp(r.Fields, column)
			on, err := isOn(value)
			return err == nil && on == flag
		})
	}
	ticked := slices.DeleteFunc(slices.Clone(columns), func(column string) bool { return has(column, false) })
	if len(ticked) == len(columns) {
		return ticked
	}
	return slices.DeleteFunc(ticked, func(column string) bool { return !has(column, true) })
}

// areUnlabeled reports whether all flags of a record are -1, as in the test data of Kaggle's toxic comments.
func areUnlabeled(flags []any) bool {
	return len(flags) > 0 && !slices.ContainsFunc(flags, func(value any) bool { name, _ := className(value); return name != "-1" })
}

func isNotFlag(value any) bool { _, err := isOn(value); return err != nil }

// OutputColumns returns the columns that an output names: several if it has commas and is not itself a column.
func OutputColumns(field string, first []records.Record) (columns []string) {
	if HasField(first, field) {
		return []string{field}
	}
	for name := range strings.SplitSeq(field, ",") {
		name = strings.TrimSpace(name)
		if !slices.Contains(columns, name) {
			columns = append(columns, name)
		}
	}
	return columns
}

// withLabelColumns returns the named fields of a type, with each of multi_label's OutputColumns on its own.
func withLabelColumns(named []namedField, typ string, first []records.Record) (all []namedField) {
	for _, n := range named {
		if n.key != keyLabel || typ != TypeMultiLabel || !strings.Contains(n.field, ",") {
			all = append(all, n)
			continue
		}
		for _, column := range OutputColumns(n.field, first) {
			all = append(all, namedField{key: keyLabel, field: column})
		}
	}
	return all
}

// multiLabel reads one or two texts and their labels.
func (p *rowParser) multiLabel(x *Example) {
	x.Text, x.Text2 = p.text(keyText), p.secondText()
	if p.flags.names != nil {
		x.Labels, x.Absent = p.flaggedLabels()
		return
	}
	cell, _ := records.LookUp(p.row.Fields, p.fields[keyLabel])
	if strings.TrimSpace(records.Text(cell)) != "" { // a missing or empty field has no label, but NA marks a gap
		cell = p.label()
	}
	var ok bool
	x.separator = p.separator
	if x.Labels, ok = p.separator.forKnown(p.Classes, cell).Labels(cell); !ok {
		p.fail(`field %q is %s, expected a list of labels, or a text such as "a, b"`, p.fields[keyLabel], quoteValue(cell))
	}
}

// cell returns a field that may be null, but not missing.
func (p *rowParser) cell(name string) any {
	value, ok := records.LookUp(p.row.Fields, name)
	if !ok {
		p.fail("no field %q, which type %s needs; the fields are %s", name, p.typ, listFields(p.row.Fields, name))
	}
	return value
}

// flaggedLabels returns the labels that the record marks with 1, sorted, and those with 0.
func (p *rowParser) flaggedLabels() (present, absent []string) {
	values := p.flagValues()
	if areUnlabeled(values) {
		p.lack("all labels are -1, expected 0 or 1")
	}
	for i, value := range values {
		name := p.flags.names[i]
		switch on, err := isOn(value); {
		case err != nil && p.flags.inList:
			p.fail("field %q, item %d: %w", p.fields[keyLabel], i+1, err)
		case records.Missing(value) && slices.Contains(p.flags.ticked, name):
			absent = append(absent, name)
		case err != nil && records.Missing(value):
			p.lack("field %q has no value, expected 0 or 1", name)
		case err != nil:
			p.fail("field %q: %w", name, err)
		case on:
			present = append(present, name)
		default:
			absent = append(absent, name)
		}
	}
	slices.Sort(present)
	return present, absent
}

// flagValues returns the record's flag for each label.
func (p *rowParser) flagValues() (values []any) {
	if !p.flags.inList {
		for _, name := range p.flags.names {
			values = append(values, p.cell(name))
		}
		return values
	}
	field := p.fields[keyLabel]
	values, _ = ListIn(p.cell(field))
	if len(values) != len(p.flags.names) {
		p.fail("field %q has %d items; expected a 0 or a 1 for each of %d labels, as in the first records",
			field, len(values), len(p.flags.names))
		return nil
	}
	return values
}
