package data

import (
	"context"
	"errors"
	"fmt"
	"io"

	"carillon/data/records"
	"carillon/internal/hub"
	"carillon/job"
	"carillon/job/tasks"
)

// Env provides the client of the Hugging Face Hub, and receives progress updates. A nil Env uses the default client.
type Env interface {
	Hub() hub.Client
	// CachesDatasets reports whether a large dataset may be kept in the user's cache.
	CachesDatasets() bool
	// Progress reports the progress of a long operation. total is 0 if it is unknown. Calls are never concurrent.
	Progress(what string, done, total int)
}

type quiet struct{}

func (quiet) Hub() hub.Client           { return hub.New(io.Discard) }
func (quiet) CachesDatasets() bool      { return true }
func (quiet) Progress(string, int, int) {}

func orQuiet(env Env) Env {
	if env == nil {
		return quiet{}
	}
	return env
}

// readAll reads all entries of the recipe's datasets, and then of its test_datasets. Test data is expected to have the
// columns of the first dataset.
func readAll(ctx context.Context, settings ReadSettings, base tasks.Base, env Env) (exampleSet, ReadReport, error) {
	var report ReadReport
	if len(settings.Datasets) == 0 {
		return nil, report, errors.New("datasets: missing; expected at least one")
	}

	var all exampleSet
	for _, set := range recipeDatasets(settings.Data) {
		examples, source, err := set.read(ctx, settings, base, report.Sources, env)
		if err != nil {
			return nil, report, set.wrap(err)
		}
		report.Sources = append(report.Sources, source)

		if all == nil {
			all = examples // Avoid copying the first dataset.
		} else {
			all = append(all, examples...)
		}
	}
	return all, report, nil
}

// read reads the dataset. earlierSources describes the datasets that were already read. The column settings of the
// first of them are the defaults for a test dataset, and for a dataset with replay: true.
func (s recipeDataset) read(
	ctx context.Context, settings ReadSettings, base tasks.Base, earlierSources []Source, env Env,
) (exampleSet, Source, error) {
	o := guessOptions(settings.TaskType, settings, base)
	o.SplitBy = settings.SplitBy
	o.Like = settings.Like

	switch {
	case s.Replay && len(earlierSources) > 0:
		return readReplayed(ctx, s, settings, base, earlierSources[0], env)
	case s.validation:
		o.Like = &earlierSources[0].Dataset
		return readDataset(ctx, s, settings, o, env)
	}

	examples, source, err := readDataset(ctx, s, settings, o, env)
	if err != nil {
		return nil, source, err
	}
	return examples, source, checkBalanceBy(source, settings.BalanceBy)
}

// recipeDataset is a dataset together with its position in the recipe.
type recipeDataset struct {
	job.Dataset
	key        string // such as datasets[0]
	index      int    // position among the datasets and then the test_datasets
	validation bool   // from test_datasets
	set        int    // i+1 for datasets[i] if it has a sampling weight, otherwise 0
}

// recipeDatasets returns the entries of the recipe's datasets, followed by the entries of its test_datasets.
func recipeDatasets(keys job.Data) (sets []recipeDataset) {
	for i, d := range keys.Datasets {
		sets = append(sets, recipeDataset{Dataset: d, key: fmt.Sprintf("datasets[%d]", i), index: i})
		if d.Fraction() > 0 {
			sets[i].set = i + 1
		}
	}
	for i, d := range keys.TestDatasets {
		sets = append(sets, recipeDataset{Dataset: d, key: fmt.Sprintf("test_datasets[%d]", i), index: len(sets), validation: true})
	}
	return sets
}

// wrap prefixes an error with the dataset's recipe key and path, such as "datasets[0] mails.csv".
func (s recipeDataset) wrap(err error) error {
	return &DatasetError{Key: s.key, Err: records.InFile(s.Path, job.InDataset(s.key, err))}
}

// DatasetError says that one of a recipe's datasets cannot be read.
type DatasetError struct {
	Key string // such as datasets[0]
	Err error  // the cause, including the file name
}

func (e *DatasetError) Error() string { return e.Key + " " + e.Err.Error() }
func (e *DatasetError) Unwrap() error { return e.Err }
