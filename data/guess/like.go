package guess

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"carillon/data/schema"
	"carillon/job"
)

// ErrNoLabels means that evaluation data lacks the column that the model was trained to predict.
var ErrNoLabels = errors.New("the records have no labels to compare the predictions with")

// completeLike fills in the missing settings of a dataset so that it is read like the model's training data, t.Like.
// It falls back to t.complete if there is no training data, or if the dataset has its own type or template.
func (t *table) completeLike(d job.Dataset) (_ job.Dataset, guessed bool, err error) {
	if t.Like == nil || d.Type != "" || d.Template != "" || t.noTemplate {
		return t.complete(d)
	}
	if adapted, ok := t.adaptTrainingSettings(d); ok {
		return adapted, false, nil
	}

	trained := t.Like.InputColumns()
	if d.Output == "" && t.column(t.Like.Output) != nil {
		d.Output = t.Like.Output
	}

	if d.Output == "" && t.lacksLabels() {
		return d, false, fmt.Errorf("%w: add the column %q, or set output to the column that has them", ErrNoLabels, t.Like.Output)
	}

	inferred, _, err := t.complete(d)
	if err != nil {
		return inferred, true, err
	}

	inputs := inferred.InputColumns()
	if inferred.Type != t.Like.Type || !isForTables(inferred.Type) || inputs == nil {
		return inferred, true, nil
	}

	// The columns may just have different names. Try the training settings again with the guessed columns.
	renamed := d
	renamed.Input = inputs
	renamed.Output = inferred.Output
	if adapted, ok := t.adaptTrainingSettings(renamed); ok {
		return adapted, true, nil
	}
	return inferred, true,
		fmt.Errorf("the model reads the columns %q, and these records have %q: set input to as many columns", trained, inputs)
}

// lacksLabels reports whether the task needs labels, but the records have only the model's inputs, IDs, dates and other
// metadata. A guess would then fall on whatever looks most like classes, such as the senders of mails.
func (t *table) lacksLabels() bool {
	mayHoldLabels := func(c *Column) bool { return !c.hinted(key|moment) && !c.looksLikeMetadata() }
	return needsHead(t.RecordType) && !slices.ContainsFunc(t.free(t.Like.InputColumns()...), mayHoldLabels)
}

// adaptTrainingSettings applies the settings of the training data to d's file. Columns that d names replace the
// training data's columns. ok is false if the records cannot be read with the result.
func (t *table) adaptTrainingSettings(d job.Dataset) (adapted job.Dataset, ok bool) {
	adapted = schema.WithUsualInput(t.Like.InFileOf(d), t.records)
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

		// The other settings of d, such as its roles, stay as they are.
		adapted = d
		adapted.Type = t.Like.Type
		adapted.Input = inputs
		adapted.Output = cmp.Or(d.Output, t.Like.Output)
		adapted.Template = t.Like.Template.Renamed(inputs)
	}

	// The model was trained without a template, but these columns might get an automatic one when the settings are
	// saved and read again. An explicit "template: none" prevents that.
	hasTwoInputs := schema.HasInstructions(adapted) && len(adapted.Input) == 2
	if adapted.Template == "" && (hasTwoInputs || t.needsTemplate(adapted)) {
		adapted.Template = job.NoTemplate
	}

	if _, err := schema.New(adapted, t.records); err != nil {
		return adapted, false
	}
	return adapted, t.checkNames(adapted) == nil
}
