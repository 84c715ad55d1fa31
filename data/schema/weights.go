package schema

import (
	"slices"
	"strconv"
	"strings"

	"carillon/data/records"
)

// RecordMark is a column that may say how much a whole record counts in the loss, or which of its parts do. All records of a dataset
// count the same, so such a column can only confirm that.
type RecordMark struct {
	Column string // with dots, if it is nested
	kind   markKind
}

type markKind int

const (
	factorMark    markKind = iota // the record's weight, or a list of weights for its parts
	keepingMark                   // false excludes the record
	excludingMark                 // true excludes the record
	choosingMark                  // any value chooses turns
	possibleMark                  // only the name's words suggest a mark, so only a list or the boolean false counts
)

// markKinds has the usual names of such columns.
var markKinds = map[string]markKind{
	"weight":         factorMark,
	"weights":        factorMark,
	"sample_weight":  factorMark,
	"sample_weights": factorMark,
	"example_weight": factorMark,
	"loss_weight":    factorMark,
	"loss_weights":   factorMark,
	"loss_scale":     factorMark,
	"loss_mask":      factorMark,
	"loss_masks":     factorMark,
	"train_mask":     factorMark,
	"train":          keepingMark,
	"trainable":      keepingMark,
	"training":       keepingMark,
	"learn":          keepingMark,
	"loss":           keepingMark,
	"mask":           excludingMark,
	"ignore":         excludingMark,
	"exclude":        excludingMark,
	"train_on":       choosingMark,
}

// markWords are the words that make any other column a possibleMark, as in train_turns.
var markWords = []string{"train", "trainable", "loss", "mask", "masks"}

// MarkOf returns the mark that an unused column may be.
func MarkOf(column string) (_ RecordMark, ok bool) {
	name := column[strings.LastIndexByte(column, '.')+1:]
	if kind, ok := markKinds[name]; ok {
		return RecordMark{Column: column, kind: kind}, true
	}
	return RecordMark{Column: column, kind: possibleMark}, hasWordOf(markWords, name)
}

// Check returns a *records.Error if the column says that the record, or a part of it, does not count like the others.
func (m RecordMark) Check(r records.Record) error {
	const advice = "if the field is only data, list it in remove_columns"

	value, _ := records.LookUp(r.Fields, m.Column)
	if m.choosesParts(value) {
		return records.Errorf(r.From, `field %q may say which parts of the record to train on, which is not supported: `+
			`give a message or a part "train": false instead; %s`, m.Column, advice)
	}

	on, err := isOn(value)
	isExcluded := err == nil && on == (m.kind == excludingMark)
	if m.kind == possibleMark {
		isExcluded = value == false && !hasWordOf([]string{"mask", "masks"}, m.Column)
	}

	switch {
	case isExcluded:
		return records.Errorf(r.From, "field %q is %s, which excludes the record from training: remove such records, "+
			"or set on_bad_row: skip; %s", m.Column, records.Text(value), advice)
	case m.kind == factorMark && isOtherWeight(value):
		return records.Errorf(r.From, "field %q is %.20s, but a record cannot have a weight of its own: "+
			"put such records into a dataset with a weight; %s", m.Column, records.Text(value), advice)
	}
	return nil
}

// choosesParts reports whether a value selects some turns or tokens of its record.
func (m RecordMark) choosesParts(value any) bool {
	if items, isList := records.ListOf(value); isList {
		return slices.ContainsFunc(items, isOtherWeight)
	}

	text := strings.ToLower(records.Text(value))
	namesTurns := strings.HasPrefix(text, "last")
	masksAnswers := m.kind == excludingMark && text == "assistant" // as in NeMo, where "User" is usual

	return masksAnswers || (m.kind == choosingMark && !records.Missing(value)) || (m.kind == factorMark && namesTurns)
}

// isOtherWeight reports whether a value is false, or a number other than 1.
func isOtherWeight(value any) bool {
	text := strings.ToLower(records.Text(value))
	number, err := strconv.ParseFloat(text, 64)
	return text == "false" || (err == nil && number != 1 && !records.Missing(value))
}
