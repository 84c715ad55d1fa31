package data

import (
	"context"

	"carillon/data/schema"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
)

// Corpus holds the examples of a recipe's datasets, after the validation split and the
// removal of duplicates.
type Corpus struct {
	examples exampleSet
	replayed exampleSet // examples of datasets with replay: true, mixed in to reduce forgetting; nil if there are none
	report   Report
}

// Len returns the number of examples.
func (c *Corpus) Len() int { return len(c.examples) }

// Examples returns all examples but the replayed ones, in the order of the data. Do not change them.
func (c *Corpus) Examples() []schema.Example { return c.examples }

// withReplayed yields all examples, and then the replayed ones.
func (c *Corpus) withReplayed(yield func(schema.Example) bool) {
	for _, set := range []exampleSet{c.examples, c.replayed} {
		for _, x := range set {
			if !yield(x) {
				return
			}
		}
	}
}

// Sources describes the datasets.
func (c *Corpus) Sources() []Source { return c.report.Sources }

// SetSplitKeys sets each example's SplitKey from the named column, like split_by. It does nothing if the column does not
// exist. An example without a value in it gets an empty SplitKey. The corpus must have a single dataset.
func (c *Corpus) SetSplitKeys(name string) {
	column := c.report.Sources[0].Reading.Column(name)
	if column == nil {
		return
	}

	for i, x := range c.examples {
		c.examples[i].SplitKey, _ = splitKeyOf(x.Record, column) // The key is "" on error.
	}
}

// Load reads the data of a spec, and holds out the validation set.
//
// If a dataset does not state its type and columns, they are inferred, and the result depends on the kind of base model.
// Load assumes a decoder. The assumption does not matter for a spec from Corpus.Resolve, which states the types.
func Load(ctx context.Context, spec job.Spec, env Env) (*Corpus, error) {
	return loadFor(ctx, spec, tasks.Decoder, env)
}

// loadFor reads and splits the data of a spec. Missing column settings are taken from the spec's Input if it has one,
// and otherwise inferred for the given kind of base model.
func loadFor(ctx context.Context, spec job.Spec, base tasks.Base, env Env) (*Corpus, error) {
	return Read(ctx, ReadSettingsOf(spec), base, env)
}

// Read reads and splits data that need not belong to a job, such as a file to evaluate on.
func Read(ctx context.Context, settings ReadSettings, base tasks.Base, env Env) (*Corpus, error) {
	c, err := readExamples(ctx, settings, base, env)
	if err != nil {
		return nil, err
	}

	err = c.split(settings, env)
	return c, err
}

// Open reads the data of a recipe, and holds out the validation set. The default of val_set_size depends on the number of
// examples, and on whether they can be split at all. So Open first reads the data, records both in facts.Split, and
// resolves the recipe's defaults again before it splits.
func Open(ctx context.Context, r recipe.Recipe, facts *recipe.Facts, base tasks.Base, env Env) (*Corpus, error) {
	spec, _, err := recipe.Resolve(r, *facts)
	if err != nil {
		return nil, err
	}

	settings := ReadSettingsOf(spec)
	c, err := readExamples(ctx, settings, base, env)
	if err != nil {
		return nil, err
	}

	facts.Split.Examples = c.Len()
	if !r.Has("val_set_size") && !spec.HasValidation() {
		facts.Split.Impossible = !c.report.Split.canHoldOut(c.examples, recipe.ValidationSize(c.Len()), settings)
	}

	spec, _, err = recipe.Resolve(r, *facts)
	if err != nil {
		return nil, err
	}

	err = c.split(ReadSettingsOf(spec), env)
	return c, err
}

// readExamples reads the examples, and looks for duplicates.
func readExamples(ctx context.Context, settings ReadSettings, base tasks.Base, env Env) (*Corpus, error) {
	examples, report, err := readAll(ctx, settings, base, env)
	if err != nil {
		return nil, err
	}

	c := &Corpus{examples: examples, report: report}
	c.setReplayedAside(settings.Data)
	c.report.Split.byDate = hasDates(c.report.Sources, settings.SplitBy)

	orQuiet(env).Progress("looking for duplicates", 0, 0)
	c.report.Spellings = c.examples.mergeSpellings(settings.Labels)
	c.report.Duplicates = c.examples.dropDuplicates(settings.DatasetExactDeduplication)
	c.report.DuplicatesDropped = settings.DatasetExactDeduplication
	c.tidyReplayed(settings)
	return c, nil
}

// split holds out the validation set. It then applies train_share, remove_overlap and swap to the training set.
func (c *Corpus) split(settings ReadSettings, env Env) error {
	env = orQuiet(env)

	env.Progress("splitting off the validation set", 0, 0)
	if err := c.report.Split.holdOut(&c.examples, settings); err != nil {
		return err
	}
	c.report.NotInSubset = c.examples.keepFraction(settings.TrainShare, settings.Seed)

	env.Progress("looking for overlap with the validation examples", 0, 0)
	c.report.Overlap = c.examples.dropOverlap(settings.RemoveOverlap)
	c.report.OverlapDropped = settings.RemoveOverlap

	return c.report.Swapped.add(&c.examples, settings.Data)
}
