package schema

import (
	"slices"
	"strconv"
	"strings"

	"carillon/data/records"
)

// Labels returns the sorted, distinct labels in a cell. The cell may be a list, a list written as text such as
// "['a', 'b']", a text such as "a|b" that uses this separator, or a single label. An empty or null cell has no
// labels. ok is false for anything else: an object, a list of lists, or a truncated list of quoted labels.
func (s Separator) Labels(cell any) (labels []string, ok bool) {
	items, isList := ListIn(cell)
	if !isList && cell != nil {
		text, isText := cell.(string)
		switch {
		case isText && beginsList(text):
			return nil, false
		case isText:
			items = anyOf(s.split(text))
		default:
			items = []any{cell}
		}
	}

	labels, ok = labelsIn(items)
	slices.Sort(labels)
	labels = slices.Compact(labels)
	labels = slices.DeleteFunc(labels, func(label string) bool { return label == "" })
	return labels, ok
}

// beginsList reports whether a text begins like a list of quoted items, or of lists or objects.
func beginsList(text string) bool {
	text = strings.TrimSpace(text)
	opens := func(b byte) bool { return b == '[' || b == '{' }
	return len(text) > 1 && opens(text[0]) && (isQuote(text[1]) || opens(text[1]))
}

// labelFlags describes multi-hot labels, where a record has a 0 or a 1 for each label. The zero value means that
// records list their labels by name.
type labelFlags struct {
	names  []string // label names: the columns' names, or list indices if inList is set
	inList bool     // the 0s and 1s are in one list, such as [0, 1, 0], rather than in separate columns
	ticked []string // the columns in which an empty cell means 0
}

// findFlags detects multi-hot labels: several output columns, or equally long lists that contain only 0 and 1.
func findFlags(field string, rows []records.Record) labelFlags {
	if columns := OutputColumns(field, rows); len(columns) > 1 {
		return labelFlags{names: columns, ticked: tickedColumns(columns, rows)}
	}

	f := labelFlags{inList: true}
	for _, r := range rows {
		cell, _ := records.LookUp(r.Fields, field)
		items, _ := ListIn(cell)
		lengthDiffers := f.names != nil && len(items) != len(f.names)
		if len(items) < 2 || lengthDiffers || slices.ContainsFunc(items, isNotFlag) {
			return labelFlags{}
		}

		if f.names == nil {
			for i := range items {
				f.names = append(f.names, strconv.Itoa(i))
			}
		}
	}
	return f
}

// tickedColumns returns the label columns in which a blank means 0, rather than a missing value. These are the
// columns that contain a 1, but never a 0. A completely blank column gives no evidence of its own, so it is
// included only if none of the other columns contains a 0 either.
func tickedColumns(columns []string, all []records.Record) []string {
	has := func(column string, flag bool) bool {
		return slices.ContainsFunc(all, func(r records.Record) bool {
			value, _ := records.LookUp(r.Fields, column)
			on, err := isOn(value)
			return err == nil && on == flag
		})
	}
	hasZero := func(column string) bool { return has(column, false) }
	lacksOne := func(column string) bool { return !has(column, true) }

	withoutZeros := slices.DeleteFunc(slices.Clone(columns), hasZero)
	if len(withoutZeros) == len(columns) {
		return withoutZeros
	}
	return slices.DeleteFunc(withoutZeros, lacksOne)
}

// areUnlabeled reports whether a record has -1 for every label, as in the test data of Kaggle's toxic comments.
func areUnlabeled(flags []any) bool {
	for _, flag := range flags {
		if name, _ := className(flag); name != "-1" {
			return false
		}
	}
	return len(flags) > 0
}

func isNotFlag(value any) bool {
	_, err := isOn(value)
	return err != nil
}

// OutputColumns splits the recipe's output setting, such as "toxic,insult", into column names. It does not split a
// setting that is itself the name of a column.
func OutputColumns(field string, rows []records.Record) (columns []string) {
	if HasField(rows, field) {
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

// withLabelColumns expands a multi_label output such as "toxic,insult" into one namedField per column. It keeps all
// other entries unchanged.
func withLabelColumns(named []namedField, typ string, rows []records.Record) (all []namedField) {
	for _, n := range named {
		if n.key != keyLabel || typ != TypeMultiLabel || !strings.Contains(n.field, ",") {
			all = append(all, n)
			continue
		}

		for _, column := range OutputColumns(n.field, rows) {
			all = append(all, namedField{key: keyLabel, field: column})
		}
	}
	return all
}

// multiLabel reads one or two texts and their labels.
func (p *rowParser) multiLabel(x *Example) {
	x.Text = p.text(keyText)
	x.Text2 = p.secondText()
	if p.flags.names != nil {
		x.Labels, x.Absent = p.flaggedLabels()
		return
	}

	// An absent or empty field is valid here, and means that no label applies. A placeholder such as NA means that the
	// labels are unknown, and must not become a label named "NA". p.label reports it as a missing value.
	cell, _ := records.LookUp(p.row.Fields, p.fields[keyLabel])
	if strings.TrimSpace(records.Text(cell)) != "" {
		cell = p.label()
	}

	var ok bool
	x.separator = p.separator
	x.Labels, ok = p.separator.forKnown(p.classes, cell).Labels(cell)
	if !ok {
		p.fail(`field %q is %s, expected a list of labels, or a text such as "a, b"`, p.fields[keyLabel], quoteValue(cell))
	}
}

// cell returns the value of a field, which may be null. It records an error if the field does not exist.
func (p *rowParser) cell(name string) any {
	value, ok := records.LookUp(p.row.Fields, name)
	if !ok {
		p.fail("no field %q, which type %s needs; the fields are %s", name, p.typ, listFields(p.row.Fields, name))
	}
	return value
}

// flaggedLabels returns the sorted labels that the record marks with 1, and the labels that it marks with 0.
func (p *rowParser) flaggedLabels() (present, absent []string) {
	values := p.flagValues()
	if areUnlabeled(values) {
		p.failMissing("all labels are -1, expected 0 or 1")
	}

	for i, value := range values {
		name := p.flags.names[i]
		if p.parseFlag(i, value) {
			present = append(present, name)
		} else {
			absent = append(absent, name)
		}
	}

	slices.Sort(present)
	return present, absent
}

// parseFlag parses the 0 or 1 for label i. For an invalid value, it records an error and returns false.
func (p *rowParser) parseFlag(i int, value any) bool {
	name := p.flags.names[i]
	if records.Missing(value) && slices.Contains(p.flags.ticked, name) {
		return false
	}

	on, err := isOn(value)
	if err != nil {
		switch {
		case p.flags.inList:
			p.fail("field %q, item %d: %w", p.fields[keyLabel], i+1, err)
		case records.Missing(value):
			p.failMissing("field %q has no value, expected 0 or 1", name)
		default:
			p.fail("field %q: %w, because each of several output columns is a label", name, err)
		}
	}
	return on
}

// flagValues returns the record's unparsed 0 or 1 for each label.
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
