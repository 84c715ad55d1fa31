package predict

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"carillon/data/records"
	"carillon/data/schema"
	"carillon/job"
)

// withFileKeysOf returns d with the file keys of source. File keys are the recipe keys of a dataset that configure
// the file's parser, such as delimiter and encoding.
//
// The recipe keys "columns" and "header" are not copied. They assign names to columns by position, so a file whose
// columns are in a different order would be misread without an error.
func withFileKeysOf(d, source job.Dataset) job.Dataset {
	d.DsType = source.DsType
	d.Delimiter = source.Delimiter
	d.QuoteChar = source.QuoteChar
	d.Encoding = source.Encoding
	d.LabelPosition = source.LabelPosition
	d.Field = source.Field
	return d
}

// fileKeys returns a line of YAML, such as "encoding: latin1", for each file key that d sets.
func fileKeys(d job.Dataset) []string { return withFileKeysOf(job.Dataset{}, d).Lines() }

// WithFileKeys returns d with the parser settings of the training file, such as its delimiter, if they suit d's file.
// It returns d unchanged if d has parser settings of its own, or a different file extension.
//
// It tries three ways to parse the file, and chooses the one that gives the most usable records. The earlier one wins
// a tie:
//
//  1. The training file's settings without its encoding, in case the new file is Unicode.
//  2. All of the training file's settings.
//  3. Automatic detection. This is also the fallback if no way makes more than half of the records usable.
func (r Reader) WithFileKeys(ctx context.Context, d job.Dataset) job.Dataset {
	sameFormat := records.Extension(d.Path) == records.Extension(r.File.Path)
	if fileKeys(d) != nil || fileKeys(r.File) == nil || !sameFormat {
		return d
	}

	asTrained := withFileKeysOf(d, r.File)
	withoutEncoding := asTrained
	withoutEncoding.Encoding = ""

	best := d
	fractionToBeat := 0.5
	for _, candidate := range []job.Dataset{withoutEncoding, asTrained, d} {
		if fraction := r.usableFraction(ctx, candidate); fraction > fractionToBeat {
			best = candidate
			fractionToBeat = fraction
		}
		if fractionToBeat == 1 {
			break
		}
	}

	if keys := fileKeys(best); keys != nil {
		r.Env.Note(fmt.Sprintf("%s: read like the training data, with %s", d.Path, strings.Join(keys, ", ")))
	}
	return best
}

// usableFraction reads a dataset, and returns the fraction of its records that can be parsed and pass isUsable.
func (r Reader) usableFraction(ctx context.Context, d job.Dataset) float64 {
	inputs := d.InputColumns()
	if inputs == nil {
		inputs = r.Input.Columns()
	}

	usable := 0
	total := 0
	for row, err := range records.Read(ctx, r.Env.Hub(), d) {
		total++
		if err != nil {
			continue
		}
		if r.isUsable(row, inputs) {
			usable++
		}
	}

	return float64(usable) / float64(max(1, total))
}

// isUsable reports whether a record contains all input columns, and shows no sign of wrong parser settings.
func (r Reader) isUsable(row records.Record, inputColumns []string) bool {
	for _, name := range inputColumns {
		if !schema.HasField([]records.Record{row}, name) {
			return false
		}
	}

	// With label_position, the parser splits a label off each line. If the new file is unlabeled, that would remove
	// a word of the text, so check that the word is a plausible label.
	return r.File.LabelPosition == "" || r.hasLabel(row)
}

// hasLabel reports whether the field "label" of a parsed line is a number, or names one of the model's classes.
func (r Reader) hasLabel(line records.Record) bool {
	cell := records.Text(line.Fields["label"])
	labels, _ := schema.SeparatorOf(map[string]int{cell: 1}).Labels(cell)
	_, isNumber := line.Number("label")

	isClass := func(label string) bool { return ClassOf(label, r.Labels) >= 0 }
	return isNumber || slices.ContainsFunc(append(labels, cell), isClass)
}
