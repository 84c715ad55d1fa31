package schema

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"carillon/data/records"
	"carillon/job"
)

// A recipe names its columns with the generic settings input and output, but each dataset type has its own keys for
// the parts of an example, such as keyPrompt and keyCompletion. secondInputKeys lists the keys that a second input
// column can fill, and outputKeys those that the output column can fill. The first input column needs no such list:
// it always fills the type's first field.
var (
	secondInputKeys = []string{keyText2, keyInput}
	outputKeys      = []string{keyCompletion, keyOutput, keyLabel, keyPositive, keyTarget, keyChosen, keyRejected}
)

// answerKeys are the outputKeys of the texts that a model generates.
var answerKeys = []string{keyCompletion, keyOutput, keyTarget, keyChosen, keyRejected}

// keyAmong returns the first of keys that the type uses, or "".
func (t datasetType) keyAmong(keys []string) string {
	if i := slices.IndexFunc(keys, t.uses); i >= 0 {
		return keys[i]
	}
	return ""
}

// inputAndOutputFields maps the generic settings d.Input and d.Output to the type's own parts, such as keyPrompt and
// keyCompletion.
func (t datasetType) inputAndOutputFields(d job.Dataset) ([]namedField, error) {
	inputs := d.Input
	if d.Template != "" {
		// A template combines its columns into a single input. Use the first column to stand for that input.
		inputs = d.Template.Columns()[:1]
	}

	inputKeys := []string{t.fields[0].key}
	if second := t.keyAmong(secondInputKeys); second != "" {
		inputKeys = append(inputKeys, second)
	}
	if len(inputs) > len(inputKeys) {
		return nil, fmt.Errorf("input: %q; type %s needs a template to read this many columns", inputs, t.name)
	}

	var named []namedField
	for i, column := range inputs {
		if column != "" {
			named = append(named, namedField{key: inputKeys[i], field: column})
		}
	}

	if d.Output != "" {
		key := t.keyAmong(outputKeys)
		if key == "" {
			return nil, fmt.Errorf("output: %s; type %s has no separate output", d.Output, t.name)
		}
		named = append(named, namedField{key: key, field: d.Output})
	}
	return named, nil
}

// allNamedFields returns all fields that the recipe names: by input and output, or by a setting such as field_prompt.
func (t datasetType) allNamedFields(d job.Dataset) ([]namedField, error) {
	all, err := t.inputAndOutputFields(d)
	if err != nil {
		return nil, err
	}

	for _, setting := range namedFields(d) {
		i := slices.IndexFunc(all, func(n namedField) bool { return n.key == setting.key })
		if i < 0 {
			all = append(all, setting)
			continue
		}

		isFirstInput := i == 0
		isTemplated := isFirstInput && d.Template != ""
		if all[i].field != setting.field && !isTemplated {
			return nil, fmt.Errorf("%s is %q, but input or output say %q; expected only one of these keys",
				setting.key, setting.field, all[i].field)
		}
	}
	return all, nil
}

// WithUsualInput adds Alpaca's optional column "input" (or "context") to a dataset that names only its instruction
// column, if the records contain it. This matters when the settings of the training data are reused for another
// file: if the training data had no such column, the inputs in the other file would otherwise be ignored.
func WithUsualInput(d job.Dataset, all []records.Record) job.Dataset {
	if !HasInstructions(d) || len(d.Input) != 1 || d.Template != "" {
		return d
	}

	t, _ := findType(d.Type) // HasInstructions accepts only valid types.
	i := slices.IndexFunc(t.fields, func(f typeField) bool { return f.key == keyInput })
	for _, name := range t.fields[i].names {
		if name != d.Input[0] && name != d.Output && HasField(all, name) {
			d.Input = []string{d.Input[0], name}
			break
		}
	}
	return d
}

// namedInputOnly returns a copy of the type for a recipe that lists its input columns. The copy does not pick up a
// second input by a default name, such as "context". If the column "system" is listed as an input, the copy does not
// also use it as the system message.
func (t datasetType) namedInputOnly(inputs []string) datasetType {
	t.fields = slices.Clone(t.fields)
	for i, f := range t.fields {
		systemIsInput := f.key == keySystem && slices.Contains(inputs, f.names[0])
		if slices.Contains(secondInputKeys, f.key) || systemIsInput {
			t.fields[i].names = nil
		}
	}
	return t
}

// Output returns the field that the model learns to predict or to generate, or "" if there is no separate one.
func (s Schema) Output() string {
	return s.fields[s.datasetType().keyAmong(outputKeys)]
}

// Label returns the field with the class, the labels or the number to predict, or "" if the type has none.
func (s Schema) Label() string { return s.fields[keyLabel] }

// Inputs returns the fields that an example is made of, except for the output.
func (s Schema) Inputs() []string {
	names := append(s.template.Columns(), s.negatives...)
	for _, key := range slices.Sorted(maps.Keys(s.fields)) {
		if name := s.fields[key]; !isMessageKey(key) && name != s.Output() && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}

	if s.hasMessageLists {
		names = append(names, chatFields...)
	}
	return append(names, fixedFields[s.typ]...)
}

// findMessageLists reports whether a type that reads either texts or messages, such as a preference, finds messages in the records.
func (s Schema) findMessageLists(all []records.Record) bool {
	if !slices.Contains([]string{TypePromptCompletion, TypePreference, TypePrompt}, s.typ) {
		return false
	}

	name := cmp.Or(s.fields[keyPrompt], s.fields[keyRejected])
	return slices.ContainsFunc(all, func(r records.Record) bool { return isMessageList(r.Fields[name]) })
}

// fixedFields lists, for each type, the optional record fields whose names a recipe cannot change.
var fixedFields = map[string][]string{
	TypeInstruction:    append([]string{"history"}, chatFields...),
	TypeMessages:       chatFields,
	TypePretokenized:   maskFields,
	TypeShareGPT:       chatFields,
	TypeChatPreference: append([]string{"history"}, chatFields...),
	TypeChatPrompt:     append([]string{"history"}, chatFields...),
}

// chatFields are the fields of a record that a chat template gets beside the messages.
var chatFields = append([]string{fieldKwargs}, toolFields...)

// filledTemplate returns the template with the record's values. A list of texts is joined with line breaks. A field that
// only other records have counts as empty, as it would in a table, and package guess warns of it. A prediction has no such
// warning, so there the field is required.
func (p *rowParser) filledTemplate() string {
	hasText := false
	text := p.template.Fill(func(column string) string {
		value, ok := records.LookUp(p.row.Fields, column)
		if !ok && p.typ == typeInput {
			p.fail("no field %q, which the model reads (it may be empty); the fields are %s", column, listFields(p.row.Fields, column))
			return ""
		}

		cell, ok := templateText(value)
		if !ok {
			p.fail("field %q is %s; the template expects a text, a number or a list of these", column, records.Describe(value))
			return ""
		}

		hasText = hasText || strings.TrimSpace(cell) != ""
		return cell
	})

	if !hasText {
		p.failMissing("field %q is empty: expected text", p.template.Columns()[0])
	}
	return text
}

// templateText formats a string, number, boolean or null, or a list of these with one item per line. ok is false
// for other values.
func templateText(value any) (text string, ok bool) {
	items, isList := value.([]any)
	if !isList {
		items = []any{value}
	}

	lines := make([]string, len(items))
	for i, item := range items {
		lines[i] = records.Text(item)
		isBlank := item == nil || item == ""
		if lines[i] == "" && !isBlank {
			return "", false
		}
	}
	return strings.Join(lines, "\n"), true
}

// afterTemplate prefixes a completion with a space if it would otherwise touch the last word of a templated prompt:
// "A:" is followed by " Yes".
func (s Schema) afterTemplate(prompt, completion string) string {
	isSeparated := strings.TrimRight(prompt, " \t\n") != prompt || strings.TrimLeft(completion, " \t\n") != completion
	if s.template == "" || isSeparated || completion == "" {
		return completion
	}
	return " " + completion
}

// AnsweredBy returns a copy of the example whose label or completion is read from a different column of its record,
// such as one with the predictions of a baseline. ok is false if that column has no value of the right kind.
func (x Example) AnsweredBy(column string) (other Example, ok bool) {
	p := rowParser{
		Schema: Schema{typ: x.Type, fields: map[string]string{keyLabel: column, keyCompletion: column}},
		row:    x.Record,
	}

	other = x
	fits := true
	switch x.Type {
	case TypeClassification:
		other.Label = p.class()
	case TypeRegression:
		other.Value = p.number()
	case TypeMultiLabel:
		cell := p.cell(column)
		text := strings.TrimSpace(records.Text(cell))
		cellCounts := map[string]int{text: 1}

		known := map[string]bool{}
		for _, label := range x.Labels {
			known[label] = true
		}

		separator := cmp.Or(SeparatorOf(cellCounts), x.separator)
		separator = separator.forKnown(known, cell)
		other.Labels, fits = separator.Labels(cell)
	case TypeTokenCls:
		other.Labels = p.tags()
		fits = len(other.Labels) == len(x.Labels)
	default:
		other.Completion = p.textOrEmpty(keyCompletion)
		fits = other.Completion != "" || x.References != nil
	}

	return other, fits && p.err == nil
}

// InUsualOrder returns the names of two texts in the order that published models expect, such as premise and hypothesis.
// Other names keep their order.
func InUsualOrder(names []string) []string {
	if len(names) == 2 && slices.Contains(textPairs, [2]string{names[1], names[0]}) {
		return []string{names[1], names[0]}
	}
	return names
}
