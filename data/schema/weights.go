package schema

import (
	"slices"
	"strconv"
	"strings"

	"carillon/data/records"
)

// RecordMark is a column that may say how much a whole record counts in the loss. All records of a dataset count the same, so such a
// column can only confirm that.
type RecordMark struct {
	Column string
	kind   markKind
}

type markKind int

const (
	factorMark    markKind = iota // the record's weight, or a list of weights for its parts
	keepingMark                   // false excludes the record
	excludingMark                 // true excludes the record
)

// RecordMarks are the usual names of such columns.
var RecordMarks = []RecordMark{
	{Column: "sample_weight", kind: factorMark},
	{Column: "sample_weights", kind: factorMark},
	{Column: "example_weight", kind: factorMark},
	{Column: "loss_weight", kind: factorMark},
	{Column: "loss_weights", kind: factorMark},
	{Column: "loss_scale", kind: factorMark},
	{Column: "loss_mask", kind: factorMark},
	{Column: "loss_masks", kind: factorMark},
	{Column: "train_mask", kind: factorMark},
	{Column: "completion_mask", kind: factorMark},
	{Column: "assistant_masks", kind: factorMark},
	{Column: "weight", kind: factorMark},
	{Column: "weights", kind: factorMark},
	{Column: "train", kind: keepingMark},
	{Column: "trainable", kind: keepingMark},
	{Column: "training", kind: keepingMark},
	{Column: "learn", kind: keepingMark},
	{Column: "loss", kind: keepingMark},
	{Column: "mask", kind: excludingMark},
	{Column: "ignore", kind: excludingMark},
	{Column: "exclude", kind: excludingMark},
}

// Check returns a *records.Error if the column says that the record, or a part of it, does not count like the others.
func (m RecordMark) Check(r records.Record) error {
	value := r.Fields[m.Column]

	const advice = "if the field is only data, list it in remove_columns"

	if items, isList := records.ListOf(value); isList {
		if slices.ContainsFunc(items, isOtherWeight) {
			return records.Errorf(r.From, `field %q may say which parts of the record to train on, which is not supported: `+
				`give a message or a part "train": false instead; %s`, m.Column, advice)
		}
		return nil
	}

	on, err := isOn(value)
	isExcluded := err == nil && on == (m.kind == excludingMark)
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

// isOtherWeight reports whether a value is false, or a number other than 1.
func isOtherWeight(value any) bool {
	text := strings.ToLower(records.Text(value))
	number, err := strconv.ParseFloat(text, 64)
	return text == "false" || (err == nil && number != 1 && !records.Missing(value))
}
