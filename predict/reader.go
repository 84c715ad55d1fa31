package predict

import (
	"context"
	"errors"
	"fmt"

	"carillon/data/records"
	"carillon/data/schema"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/run"
)

// Reader reads inputs from files in the same way as a model's training data was read. It needs only the settings
// below, so it can also be used before the model is trained.
type Reader struct {
	Env    run.Env
	Task   tasks.Task
	Labels []string
	Input  job.InputFormat
	File   job.Dataset // the training file, if it is known
}

// Reader returns the reader for the model's inputs.
func (m *Model) Reader() Reader {
	return Reader{Env: m.Env(), Task: m.Task, Labels: m.Labels, Input: m.Input, File: m.Training.File}
}

// ReadInputs reads the inputs in a file. It takes them from the columns that d names, or else from the columns of
// the training data, or else from a column with a common name such as "text". If the training data had a template,
// the columns are formatted with it.
func (r Reader) ReadInputs(ctx context.Context, d job.Dataset) ([]schema.Input, error) {
	d = r.WithFileKeys(ctx, d)
	rows, err := schema.ReadRecords(ctx, r.Env.Hub(), d)
	if err != nil {
		return nil, job.BadInput(err)
	}

	parser, err := r.fileParser(rows, len(rows), d)
	if err != nil {
		return nil, err
	}
	return parser.Inputs(rows), nil
}

// fileParser returns the parser for a file with count records, and tells the user how the file is read. rows is a
// sample of the records, in which every field of the file occurs.
func (r Reader) fileParser(rows []records.Record, count int, d job.Dataset) (*schema.InputParser, error) {
	for _, note := range records.Notes(records.FilesOf(rows)) {
		r.Env.Note(note)
	}
	if count == d.Limit {
		r.Env.Note(fmt.Sprintf("%s: limit selects a random sample of the records, in the order of the file", d.Path))
	}

	parser, err := r.parser(rows, d)

	// If the model was trained on a single column, and the file lacks it, look for a common name such as "text".
	mayGuess := d.InputColumns() == nil && len(r.Input.Columns()) == 1
	if errors.Is(err, schema.ErrNoText) && mayGuess {
		withoutColumns, _ := r.inputsOf(d) // This cannot fail, because r.parser has just made the same call.
		withoutColumns.Input = nil
		withoutColumns.Template = ""
		if guessing, guessErr := schema.NewInputParser(rows, withoutColumns); guessErr == nil {
			return guessing, nil
		}
	}
	return parser, err
}

// Inputs returns the inputs in records that were already read. Unlike ReadInputs, it never guesses a column.
// d.Path names the records in error messages.
func (r Reader) Inputs(rows []records.Record, d job.Dataset) ([]schema.Input, error) {
	parser, err := r.parser(rows, d)
	if err != nil {
		return nil, err
	}
	return parser.Inputs(rows), nil
}

// parser returns a parser for the input columns that d names. The default is the columns of the training data.
func (r Reader) parser(rows []records.Record, d job.Dataset) (*schema.InputParser, error) {
	d.Input = d.InputColumns()
	asTrained, err := r.inputsOf(d)
	if err != nil {
		return nil, job.BadInput(err)
	}

	parser, err := schema.NewInputParser(rows, asTrained)
	return parser, job.BadInput(err)
}

// inputsOf fills in d's input columns and template from the training data. If d names different columns, they replace
// the training columns in the template. If d has its own template, its columns and template are kept.
func (r Reader) inputsOf(d job.Dataset) (job.Dataset, error) {
	if r.Task == tasks.TokenCls {
		d.Type = schema.TypeTokenCls
	}

	if like := r.Input.Dataset; like != nil {
		d.FieldRole = like.FieldRole
		d.FieldContent = like.FieldContent
		d.Roles = like.Roles
	}

	trained := r.Input.Columns()
	switch {
	case d.Template != "" || len(trained) == 0:
		return d, nil
	case d.Input == nil:
		d.Input = trained
	case len(d.Input) != len(trained):
		return d, fmt.Errorf("input: %q; the model was trained on %q: expected the same number of columns", d.Input, trained)
	}

	d.Input = job.InPlaceOf(trained, d.Input)
	d.Template = r.Input.ColumnTemplate().Renamed(d.Input)
	return d, nil
}
