package eval

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"carillon/data"
	"carillon/data/records"
	"carillon/data/schema"
	"carillon/export"
	"carillon/internal/hub"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/model"
	"carillon/predict"
	"carillon/run"
)

// Data holds records with known answers, and the settings for evaluating on them.
type Data struct {
	Examples   []schema.Example
	Skipped    []records.Record // unreadable records, with on_bad_row: skip
	Incomplete []records.Record // records that lack their text or their answer

	// settings say how the records are tokenized and scored. Their Input overrides the model's input format. The
	// task and the labels are set if the data comes from a recipe.
	settings model.Settings

	// trained marks the examples that the model readFor was trained on. Both are nil if the data was read for no model.
	trained []bool
	readFor *predict.Model

	baseline string // the column with a baseline's predictions, or ""
	metric   string // the main metric to report, or "" to use the main metric of the model's run
	limit    int    // the number of examples to measure, or 0 for all

	// sharedTexts maps each text that begins several text pairs, such as a premise with several hypotheses, to its
	// number of pairs. Such pairs are not independent, so confidence intervals treat them as one sample.
	sharedTexts map[string]int

	choosesThreshold bool // whether a classifier's decision threshold is tuned on these records
	unlabeled        bool // whether the records lack their answers
	untrusted        bool // whether grader programs need Env.AllowPrograms to run

	// atStart caches the losses of the model at step 0. DPO needs them twice, because that model is both its
	// reference model and its baseline.
	atStart measuredAnswers
}

// addLeftOut adds the records of some datasets that have not become examples.
func (d *Data) addLeftOut(sources ...data.Source) error {
	for _, s := range sources {
		bad, incomplete, err := s.LeftOut()
		if err != nil {
			return err
		}

		d.Skipped = append(d.Skipped, bad...)
		d.Incomplete = append(d.Incomplete, incomplete...)
	}
	return nil
}

// newData returns examples with the evaluation settings of a job.
func newData(spec job.Spec, examples []schema.Example) *Data {
	return &Data{
		Examples: examples,
		settings: model.SettingsOf(spec),
		baseline: spec.Baseline,
		metric:   spec.MetricForBestModel,
		limit:    spec.EvalExamples,
	}
}

// hasRecipe reports whether the data names its task, as data from a recipe does. Data from a file usually does not.
func (d *Data) hasRecipe() bool { return d.settings.TaskType != "" }

// ErrNoValidationSet is returned if a recipe has no examples to evaluate on.
var ErrNoValidationSet = errors.New("there is no validation set: set val_set_size or test_datasets")

// Validation returns the validation examples of a corpus. spec must be resolved.
func Validation(ctx context.Context, c *data.Corpus, spec job.Spec) (*Data, error) {
	examples, err := c.Validation(ctx)
	if err != nil {
		return nil, err
	}

	d := newData(spec, examples)
	d.choosesThreshold = spec.ChoosesThreshold()
	if d.sharedTexts, err = c.SharedFirstTexts(ctx); err != nil {
		return nil, err
	}

	// Count the unusable records of test_datasets, which come after the training datasets in c.Sources.
	if err := d.addLeftOut(c.Sources()[len(spec.Datasets):]...); err != nil {
		return nil, err
	}
	if len(d.Examples) == 0 {
		return nil, job.BadInput(ErrNoValidationSet)
	}
	return d, nil
}

// ReadValidation reads the validation set of a recipe. hash is the expected examples_sha256 of a run, or "" to
// skip that check. If the data has a different hash, the error is ErrDataChanged.
func ReadValidation(ctx context.Context, m *predict.Model, r recipe.Recipe, hash string) (*Data, error) {
	return readValidation(ctx, m, r, hash, job.SplitChanges{})
}

// readValidation is ReadValidation for a run that may be a fork.
func readValidation(ctx context.Context, m *predict.Model, r recipe.Recipe, hash string, changes job.SplitChanges) (*Data, error) {
	c, spec, err := loadCorpus(ctx, m, r, changes)
	if err != nil {
		return nil, job.BadInput(err)
	}
	if err := checkUnchanged(ctx, c, hash); err != nil {
		return nil, job.BadInput(err)
	}

	d, err := Validation(ctx, c, spec)
	if err != nil {
		return nil, err
	}

	d.untrusted = r.Untrusted
	return d, nil
}

// loadCorpus reads a recipe's data as its training does, and resolves the recipe for that data.
func loadCorpus(ctx context.Context, m *predict.Model, r recipe.Recipe, changes job.SplitChanges) (*data.Corpus, job.Spec, error) {
	env := m.Env()
	spec := r.Spec()

	// The base model is looked up only if it is needed to infer the type of a dataset.
	base := tasks.Decoder
	if slices.ContainsFunc(spec.Datasets, func(d job.Dataset) bool { return d.Type == "" }) {
		var err error
		if base, err = kindAtStart(ctx, env, r); err != nil {
			return nil, spec, err
		}
	}

	var facts recipe.Facts
	facts.Parent.Fork.SplitChanges = changes

	c, err := data.Open(ctx, r, &facts, base, env)
	if err != nil {
		return nil, spec, err
	}

	if m.Task == tasks.Similarity && c.HasScoredPairs() {
		facts.Data.Task = m.Task
	}
	spec, err = c.Resolve(ctx, r, &facts, m.Task == tasks.Seq2SeqLM)
	return c, spec, err
}

// kindAtStart returns the kind of model that a recipe starts from, such as an encoder or a chat model. The kind
// decides how a dataset without an explicit type is read.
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

// ErrDataChanged means that a run's data files no longer give the examples that the run had.
var ErrDataChanged = errors.New("the data has changed since the run")

// checkUnchanged returns ErrDataChanged if a corpus does not have the given hash. An empty hash matches any corpus.
func checkUnchanged(ctx context.Context, c *data.Corpus, hash string) error {
	if hash == "" {
		return nil
	}

	now, err := c.Hashes(ctx)
	if err != nil {
		return err
	}
	if now.Examples != hash {
		return fmt.Errorf("%w (hash %.12s, was %.12s), so the model may have been trained on examples that are now in the validation set",
			ErrDataChanged, now.Examples, hash)
	}
	return nil
}

func isPair(x schema.Example) bool { return x.Text2 != "" }

// Like returns new Data with the given examples and d's settings. All of them are measured, whatever eval_examples says.
func (d *Data) Like(examples []schema.Example) *Data {
	return &Data{
		Examples:  examples,
		settings:  d.settings,
		baseline:  d.baseline,
		metric:    d.metric,
		unlabeled: d.unlabeled,
		untrusted: d.untrusted,
	}
}

// settingsFor returns the data's settings with the defaults of a task.
func (d *Data) settingsFor(task tasks.Task) model.Settings {
	s := d.settings
	s.Objective = recipe.ForTask(s.Objective, task)
	return s
}
