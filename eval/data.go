package eval

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"carillon/data"
	"carillon/internal/data/records"
	"carillon/internal/data/schema"
	"carillon/internal/hub"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/model/export"
	"carillon/predict"
	"carillon/run"
)

// Data is records with known answers.
type Data struct {
	Examples []schema.Example
	Skipped  []records.Record // that could not be read, with on_bad_row: skip

	Incomplete []records.Record // that lack their text or their answer

	// settings say how the examples become an input: Input replaces the model's.
	// They have the task and the labels if the data is a recipe's.
	settings model.Settings

	baseline string // a column with other predictions; "": none
	metric   string // the headline's; "": the model's
	limit    int    // how many of the examples are measured; 0: all

	sharedTexts map[string]int // see data.Corpus.SharedFirstTexts

	choosesThreshold bool // see job.Spec.ChoosesThreshold; only a validation set does

	unlabeled bool // see ReadLabeledOrNot
	untrusted bool // see recipe.Recipe

	atStart measuredAnswers // of the model at step 0, which is both the reference and the baseline
}

// newData returns examples that are evaluated as a job says.
func newData(spec job.Spec, examples []schema.Example) *Data {
	return &Data{
		Examples: examples,
		settings: model.SettingsOf(spec),
		baseline: spec.Baseline,
		metric:   spec.MetricForBestModel,
		limit:    spec.EvalExamples,
	}
}

// hasRecipe reports whether the data has a task of its own, as a recipe's does. A file usually has none.
func (d *Data) hasRecipe() bool { return d.settings.TaskType != "" }

// ErrNoValidationSet is returned if a recipe has no examples to evaluate on.
var ErrNoValidationSet = errors.New("there is no validation set: set val_set_size or test_datasets")

// Validation returns the validation examples of a corpus. spec must be resolved.
func Validation(c *data.Corpus, spec job.Spec) (*Data, error) {
	examples, err := c.WithBaseline(spec.Baseline)
	if err != nil {
		return nil, job.BadInput(err)
	}

	d := newData(spec, nil)
	d.sharedTexts = c.SharedFirstTexts()
	d.choosesThreshold = spec.ChoosesThreshold()
	for _, x := range examples {
		if x.Validation {
			d.Examples = append(d.Examples, x)
		}
	}

	for _, s := range c.Sources()[len(spec.Datasets):] {
		d.Skipped = append(d.Skipped, s.Skipped...)
		d.Incomplete = append(d.Incomplete, s.Incomplete...)
	}
	if len(d.Examples) == 0 {
		return nil, job.BadInput(ErrNoValidationSet)
	}
	return d, nil
}

// ReadValidation reads the validation examples of a recipe. If hash is not "", it is the examples_sha256 of a run, and other
// examples are an error.
func ReadValidation(ctx context.Context, m *predict.Model, r recipe.Recipe, hash string) (*Data, error) {
	c, spec, err := loadCorpus(ctx, m, r)
	if err != nil {
		return nil, job.BadInput(err)
	}
	if err := CheckUnchanged(c, hash); err != nil {
		return nil, job.BadInput(err)
	}

	d, err := Validation(c, spec)
	if err != nil {
		return nil, err
	}

	d.untrusted = r.Untrusted
	return d, nil
}

// loadCorpus reads a recipe's data as its training does, and returns the recipe's spec for it.
func loadCorpus(ctx context.Context, m *predict.Model, r recipe.Recipe) (*data.Corpus, job.Spec, error) {
	env, spec := m.Env(), r.Spec()

	// The base model matters only if the recipe leaves types to be inferred.
	base := tasks.Decoder
	if slices.ContainsFunc(spec.Datasets, func(d job.Dataset) bool { return d.Type == "" }) {
		var err error
		if base, err = kindAtStart(ctx, env, r); err != nil {
			return nil, spec, err
		}
	}

	var facts recipe.Facts
	c, err := data.Open(ctx, r, &facts, base, env)
	if err != nil {
		return nil, spec, err
	}

	if m.Task == tasks.Similarity && c.HasScoredPairs() {
		facts.Data.Task = m.Task
	}
	spec, err = c.Resolve(r, &facts, m.Task == tasks.Seq2SeqLM)
	return c, spec, err
}

// kindAtStart returns the kind of model that the training of a recipe reads its records for.
func kindAtStart(ctx context.Context, env run.Env, r recipe.Recipe) (tasks.Base, error) {
	spec := r.Spec()
	if err := env.Locate(ctx, &spec.BaseModel); err != nil {
		return 0, err
	}

	base, err := model.KindOf(spec.BaseModel)
	if err != nil {
		return 0, err
	}

	if _, isName := hub.ParseName(hub.Model, spec.InitFrom); isName {
		if err := env.Locate(ctx, &spec.InitFrom); err != nil {
			return 0, err
		}
	}

	learned, err := export.ReadLearnedFormat(spec.BaseModel, spec.InitFrom)
	return data.KindAtStart(base, r, learned), err
}

// ErrDataChanged is in the chain of CheckUnchanged's error.
var ErrDataChanged = errors.New("the data has changed since the run")

// CheckUnchanged returns an error unless a corpus has a run's examples_sha256, or that is "".
func CheckUnchanged(c *data.Corpus, hash string) error {
	if now := fmt.Sprintf("%x", c.Hash()); hash != "" && now != hash {
		return fmt.Errorf("%w (hash %.12s, was %.12s), so the model may have been trained on examples that are now in the validation set",
			ErrDataChanged, now, hash)
	}
	return nil
}

func isPair(x schema.Example) bool { return x.Text2 != "" }
