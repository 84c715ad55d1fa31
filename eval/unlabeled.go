package eval

import (
	"context"
	"slices"
	"strings"

	"carillon/data/records"
	"carillon/data/schema"
	"carillon/job"
	"carillon/predict"
)

// ReadLabeledOrNot reads a file like ReadFile, but also accepts a file without labels for a classifier or a
// regression. The evaluation of such data has Result.Unlabeled set.
func ReadLabeledOrNot(ctx context.Context, m *predict.Model, d job.Dataset, changes ...string) (*Data, error) {
	r, err := recipeOfFile(d, changes)
	if err != nil {
		return nil, err
	}

	spec := r.Spec()
	labelsTexts := m.Task.PerText() && m.Task.HasLabels()
	if !labelsTexts || spec.Datasets[0].Output != "" {
		return ReadFile(ctx, m, d, changes...)
	}

	file := m.Reader().WithFileKeys(ctx, spec.Datasets[0])
	d = d.InFileOf(file)
	rows, err := schema.ReadRecords(ctx, m.Env().Hub(), file)
	if err != nil {
		// Leave the error to ReadFile, which reports it, or skips the bad record if on_bad_row says so.
		return ReadFile(ctx, m, d, changes...)
	}
	if hasNamedLabels(m, rows) {
		return ReadFile(ctx, m, d, changes...)
	}

	// No column has the name of a label column, so look for one that contains the model's class names.
	columns := columnsWithClasses(m, rows)
	if len(columns) == 0 {
		return readUnlabeled(ctx, m, file, readerOf(m).settingsFor(r).Input)
	}
	if len(columns) == 1 {
		d.Output = columns[0]
	}
	return ReadFile(ctx, m, d, changes...)
}

// readUnlabeled reads the inputs of a file, which reach the model in the given format.
func readUnlabeled(ctx context.Context, m *predict.Model, d job.Dataset, format job.InputFormat) (*Data, error) {
	inputs, err := m.Reader().ReadInputs(ctx, d)
	if err != nil {
		return nil, err
	}
	m.Env().Note(d.Path + " has no labels, so only predictions are compared; if it has any, name their column as the output")

	data := &Data{unlabeled: true}
	data.settings.TaskType = m.Task
	data.settings.Input = format

	for _, in := range inputs {
		formatted := in.As(m.Input)
		if !predict.CanTake(m, in, predict.Options{}) {
			data.Incomplete = append(data.Incomplete, formatted.Record)
			continue
		}

		x := schema.Example{Text: formatted.Text, Text2: formatted.Text2, From: formatted.From, Record: formatted.Record}
		data.Examples = append(data.Examples, x)
	}
	return data, nil
}

// hasNamedLabels reports whether any record has a value in the training data's output column, or in a column with
// a common name for labels. It goes by the column's name, because an unrelated column with few distinct values, such
// as gender, would look just like a column of labels.
func hasNamedLabels(m *predict.Model, rows []records.Record) bool {
	var columns []string
	if m.Input.Dataset != nil {
		columns = schema.OutputColumns(m.Input.Dataset.Output, rows)
	}

	for name := range records.FieldNames(rows) {
		if slices.Contains([]string{"label", "labels", "target", "score"}, strings.ToLower(name)) {
			columns = append(columns, name)
		}
	}

	for _, name := range columns {
		for _, r := range rows {
			if value, _ := records.LookUp(r.Fields, name); !records.Missing(value) {
				return true
			}
		}
	}
	return false
}

// columnsWithClasses returns the columns in which most records name one of the model's classes. Numbers do not
// count, because they could mean anything.
func columnsWithClasses(m *predict.Model, rows []records.Record) (columns []string) {
	for name := range records.FieldNames(rows) {
		n := 0
		for _, r := range rows {
			_, isNumber := r.Number(name)
			if !isNumber && predict.ClassOf(records.Text(r.Fields[name]), m.Labels) >= 0 {
				n++
			}
		}

		if 2*n > len(rows) {
			columns = append(columns, name)
		}
	}
	return columns
}
