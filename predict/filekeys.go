package predict

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"carillon/internal/data/records"
	"carillon/internal/data/schema"
	"carillon/job"
)

// withKeysOf returns d with the file keys of o, which are the keys that say how a file is parsed. The keys
// columns and header are not copied, because a new file with another order of columns would go unnoticed.
func withKeysOf(d, o job.Dataset) job.Dataset {
	d.DsType = o.DsType
	d.Delimiter = o.Delimiter
	d.QuoteChar = o.QuoteChar
	d.Encoding = o.Encoding
	d.LabelPosition = o.LabelPosition
	d.Field = o.Field
	return d
}

// fileKeys returns a line of YAML for each file key that d sets.
func fileKeys(d job.Dataset) []string { return withKeysOf(job.Dataset{}, d).Lines() }

// WithFileKeys returns d with the keys that the training file was parsed with, such as delimiter, unless d sets
// its own. The keys are used only if they make most records usable, and no fewer than automatic detection does.
// The encoding is used only for a file that is not Unicode.
func (r Reader) WithFileKeys(ctx context.Context, d job.Dataset) job.Dataset {
	sameFormat := records.Extension(d.Path) == records.Extension(r.File.Path)
	if fileKeys(d) != nil || fileKeys(r.File) == nil || !sameFormat {
		return d
	}

	same := withKeysOf(d, r.File)
	unicode := same
	unicode.Encoding = ""

	best := d
	most := 0.5
	for _, candidate := range []job.Dataset{unicode, same, d} {
		if fraction := r.usableFraction(ctx, candidate); fraction > most {
			best = candidate
			most = fraction
		}
		if most == 1 {
			break
		}
	}

	if keys := fileKeys(best); keys != nil {
		r.Env.Note(fmt.Sprintf("%s: read like the training data, with %s", d.Path, strings.Join(keys, ", ")))
	}
	return best
}

// usableFraction returns the fraction of a dataset's records that parse like the records of the training file.
func (r Reader) usableFraction(ctx context.Context, d job.Dataset) float64 {
	inputs := d.InputColumns()
	if inputs == nil {
		inputs = r.Input.Columns()
	}

	usable := 0
	all := 0
	for row, err := range records.Read(ctx, r.Env.Hub(), d) {
		all++
		if err != nil {
			continue
		}

		lacks := func(name string) bool { return !schema.HasField([]records.Record{row}, name) }
		guessedEncoding := r.File.Encoding != "" && row.File != nil && row.File.GuessedEncoding

		// In a line without a label, a word of the text would be taken for the label.
		losesWord := r.File.LabelPosition != "" && !r.hasLabel(row)

		if !slices.ContainsFunc(inputs, lacks) && !guessedEncoding && !losesWord {
			usable++
		}

	}

	return float64(usable) / float64(max(1, all))
}

// hasLabel reports whether the label of a line is a number, or names one of the model's classes.
func (r Reader) hasLabel(line records.Record) bool {
	cell := records.Text(line.Fields["label"])
	labels, _ := schema.SeparatorOf(map[string]int{cell: 1}).Labels(cell)
	_, isNumber := line.Number("label")

	isClass := func(label string) bool { return ClassOf(label, r.Labels) >= 0 }
	return isNumber || slices.ContainsFunc(append(labels, cell), isClass)
}
