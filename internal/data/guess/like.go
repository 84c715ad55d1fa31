package guess

import (
	"cmp"
	"fmt"

	"carillon/internal/data/schema"
	"carillon/job"
)

// completeLike fills in the unset keys of a dataset so that the model gets its records like its training data (t.Like).
// It falls back to complete if there is no training data, or if the dataset has its own type or template.
func (t *table) completeLike(d job.Dataset) (_ job.Dataset, guessed bool, err error) {
	if t.Like == nil || d.Type != "" || d.Template != "" || t.noTemplate {
		return t.complete(d)
	}
	if same, ok := t.same(d); ok {
		return same, false, nil
	}

	trained := t.Like.InputColumns()
	if d.Output == "" && t.column(t.Like.Output) != nil {
		d.Output = t.Like.Output
	}

	own, _, err := t.complete(d)
	if err != nil {
		return own, true, err
	}

	inputs := own.InputColumns()
	if own.Type != t.Like.Type || !isForTables(own.Type) || inputs == nil {
		return own, true, nil
	}

	// Try the guessed columns in place of those of the training data.
	renamed := job.Dataset{Input: inputs, Output: own.Output}.InFileOf(d)
	if same, ok := t.same(renamed); ok {
		return same, true, nil
	}
	return own, true, fmt.Errorf("the model reads the columns %q, and these records have %q: set input to as many columns", trained, inputs)

}

// same returns the training data's keys with d's file, and with the columns that d names. ok is false if the records
// cannot be read with them.
func (t *table) same(d job.Dataset) (same job.Dataset, ok bool) {
	same = schema.WithUsualInput(t.Like.InFileOf(d), t.records)
	if !d.IsBare() {
		trained := t.Like.InputColumns()
		inputs := d.InputColumns()
		if inputs == nil {
			inputs = trained
		}
		if len(inputs) != len(trained) {
			return d, false
		}

		inputs = job.InPlaceOf(trained, inputs)
		same = job.Dataset{
			Type:     t.Like.Type,
			Input:    inputs,
			Output:   cmp.Or(d.Output, t.Like.Output),
			Template: t.Like.Template.Renamed(inputs),
		}.InFileOf(d)
	}

	// Record that there is no template, so that none is added when these keys are saved and read again.
	hasTwoInputs := schema.HasInstructions(same) && len(same.Input) == 2
	if same.Template == "" && (hasTwoInputs || t.needsTemplate(same)) {
		same.Template = job.NoTemplate
	}

	_, err := schema.New(same, t.records)
	return same, err == nil && t.checkNames(same) == nil
}
