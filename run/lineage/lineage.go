// Package lineage follows a model back through the runs that have trained it, so that it is not scored on their training examples
// unnoticed. It reads the runs' datasets, because an exported model holds nothing of its records. It also opens the parent of a fork.
package lineage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"carillon/data"
	"carillon/data/records"
	"carillon/data/schema"
	"carillon/export"
	"carillon/internal/hub"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
	"carillon/run"
)

// splitKeys choose the validation set, together with split_seed.
var splitKeys = []string{"val_set_size", "test_datasets", "num_folds", "fold"}

// Inherit completes a recipe that starts from the result of a run, as its init_from or its base_model. It replaces a run's directory
// by that of the result, and adds the keys that keep the run's validation set, unless the recipe has its own. It also returns those
// keys, as key=value.
func Inherit(r recipe.Recipe) (_ recipe.Recipe, inherited []string, _ error) {
	spec := r.Spec()
	parent := runOf(cmp.Or(spec.InitFrom, spec.BaseModel))
	if parent == nil {
		return r, nil, nil
	}

	var changes []string
	if run.Is(spec.InitFrom) {
		result, err := parent.Result()
		if err != nil {
			return r, nil, fmt.Errorf("init_from: %w", err)
		}
		if parent.ExportsFullModel() {
			return r, nil, fmt.Errorf("init_from: %s has trained a full model, not an adapter: set base_model to %s instead",
				parent.Dir, result)
		}
		changes = append(changes, "init_from="+result)
	}

	// FindLeaks warns if the run's recipe cannot be read.
	if settings, err := parent.Settings(); err == nil {
		inherited = splitOf(settings.Spec(), r)
	}

	r, err := r.With(append(changes, inherited...)...)
	return r, inherited, err
}

// splitOf returns the changes that give a recipe the split of a run with the settings earlier.
func splitOf(earlier job.Spec, r recipe.Recipe) (changes []string) {
	spec := r.Spec()
	inherit := func(key string, value any, differs bool) {
		if differs && !r.Has(key) {
			changes = append(changes, fmt.Sprint(key, "=", value))
		}
	}

	isOtherFile := func(d job.Dataset) bool { return !d.Replay && !hasDataset(earlier, d) }
	hasSameData := !slices.ContainsFunc(spec.Datasets, isOtherFile)
	hasOwnSplit := slices.ContainsFunc(splitKeys, r.Has)
	isDrawn := spec.ValSetSize > 0 || spec.NumFolds > 0 || !hasOwnSplit

	if hasSameData && !hasOwnSplit {
		inherit("val_set_size", earlier.ValSetSize, earlier.ValSetSize > 0)
		inherit("test_datasets", string(job.Canonical(earlier.TestDatasets)), len(earlier.TestDatasets) > 0)
		inherit("num_folds", earlier.NumFolds, earlier.NumFolds > 0)
		inherit("fold", earlier.Fold, earlier.NumFolds > 0)
	}
	inherit("split_by", earlier.SplitBy, hasSameData && isDrawn && earlier.SplitBy != "")

	// The seed helps with other files too, because a record's side of the split depends little on the other records.
	wasDrawn := earlier.ValSetSize > 0 || earlier.NumFolds > 0
	inherit("split_seed", earlier.SeedOfSplit(), wasDrawn && isDrawn && earlier.SeedOfSplit() != spec.SeedOfSplit())
	return changes
}

// hasDataset reports whether a run with the saved settings has read a dataset's path.
func hasDataset(saved job.Spec, d job.Dataset) bool {
	return slices.ContainsFunc(saved.Datasets, func(old job.Dataset) bool { return run.IsSameData(old.Path, d.Path) })
}

// runOf returns the run that has trained a model, or nil.
func runOf(model string) *run.Run {
	if _, err := os.Stat(model); err != nil {
		return nil
	}
	return run.Around(model)
}

// Leaks says which of some examples a model was trained on.
type Leaks struct {
	Trained  []bool   // for each example, whether any run has trained on it
	Warnings []string // one for each run that was, or may have been, trained on some, and for a fine-tuned model without a run
}

// FindLeaks looks for examples in the data of the given model's run, and of all runs before it.
func FindLeaks(ctx context.Context, env run.Env, model string, examples []schema.Example) Leaks {
	s := newSearch(env, examples)
	s.check(ctx, model)
	return s.Leaks
}

// FindLeaksBefore is like FindLeaks for the models that a job starts from.
func FindLeaksBefore(ctx context.Context, env run.Env, spec job.Spec, examples []schema.Example) Leaks {
	s := newSearch(env, examples)
	s.checkParents(ctx, spec)
	return s.Leaks
}

type search struct {
	Leaks
	env      run.Env
	examples []schema.Example
	seen     []string // the identities of the runs that were checked
	forked   []string // the directories of the runs that were forked
}

func newSearch(env run.Env, examples []schema.Example) *search {
	return &search{env: env, examples: examples, Trained: make([]bool, len(examples))}
}

func (s *search) warn(format string, args ...any) {
	s.Warnings = append(s.Warnings, fmt.Sprintf(format, args...))
}

const mayHaveLeaked = "%s may have been trained on the examples that are scored: %v"

func (s *search) checkParents(ctx context.Context, spec job.Spec) {
	if spec.ForkFrom != "" {
		dir, _ := job.SplitForkPoint(spec.ForkFrom)
		s.forked = append(s.forked, dir)
		s.check(ctx, dir)
	}
	if spec.InitFrom != "" {
		s.check(ctx, spec.InitFrom)
	}
	s.check(ctx, spec.BaseModel)
}

func (s *search) check(ctx context.Context, model string) {
	if r := runOf(model); r != nil {
		s.checkRun(ctx, r)
		return
	}

	_, err := os.Stat(model)
	format, _ := export.ReadInputFormat(model) // Only a model that Carillon has trained has a format.

	switch {
	case err != nil && filepath.IsAbs(model):
		s.warn(mayHaveLeaked, model, "it is gone, so its data is unknown")
	case format.Dataset != nil:
		s.warn(mayHaveLeaked, hub.Portable(model), "it is not in a run's directory, so its data is unknown")
	}
}

func (s *search) checkRun(ctx context.Context, r *run.Run) {
	if slices.Contains(s.seen, r.Identity) {
		return
	}
	s.seen = append(s.seen, r.Identity)

	settings, err := r.Settings()
	if err != nil {
		s.warn(mayHaveLeaked, r.Dir, err)
		return
	}

	trained, err := s.trainedIn(ctx, r, settings.Spec())
	if err != nil {
		s.warn(mayHaveLeaked, r.Dir, err)
	}
	if n := data.CountMarked(trained); n > 0 {
		s.warn("%s was trained on %d of the %d examples that are scored, so the scores are optimistic: "+
			"use its validation set, or new records", r.Dir, n, len(s.examples))
	}

	for i, isTrained := range trained {
		s.Trained[i] = s.Trained[i] || isTrained
	}
	s.checkParents(ctx, settings.Spec())
}

func (s *search) trainedIn(ctx context.Context, r *run.Run, spec job.Spec) ([]bool, error) {
	corpus, err := corpusOf(ctx, s.env, r, spec)
	if err == nil {
		return corpus.Trained(ctx, s.examples)
	}

	// It is usual that a fork's file has grown in place.
	isForked := slices.ContainsFunc(s.forked, func(dir string) bool { return run.IsSameData(dir, r.Dir) })
	sides, sidesErr := r.Sides()
	if !isForked || sidesErr != nil {
		return nil, err
	}

	trained, isCertain := data.TrainedBySides(sides, s.examples)
	if !isCertain {
		return trained, err
	}
	return trained, nil
}

// corpusOf reads a run's examples again. spec is that of its recipe. It is an error if they have changed.
func corpusOf(ctx context.Context, env run.Env, r *run.Run, spec job.Spec) (corpus *data.Corpus, _ error) {
	if !r.IsOfEarlierVersion() {
		return readUnchanged(ctx, env, r, spec)
	}

	err := records.OrAsEarlier(ctx, func(ctx context.Context) (err error) {
		corpus, err = readUnchanged(ctx, env, r, spec)
		return err
	})
	return corpus, err
}

func readUnchanged(ctx context.Context, env run.Env, r *run.Run, spec job.Spec) (*data.Corpus, error) {
	env.Offline = true
	spec.Fork.SplitChanges = r.SplitChanges()

	corpus, err := data.Load(ctx, spec, env)
	if err != nil {
		return nil, fmt.Errorf("its data cannot be read: %w", err)
	}
	if _, err := corpus.Describe(ctx, spec, spec.TaskType == tasks.Seq2SeqLM); err != nil {
		return nil, fmt.Errorf("its data has changed since: %w", err)
	}

	hashes, err := corpus.Hashes(ctx)
	if err != nil {
		return nil, err
	}
	if hashes.Examples != r.ExamplesSHA256 {
		return nil, errors.New("its data has changed since")
	}
	return corpus, nil
}
