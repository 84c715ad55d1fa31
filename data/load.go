package data

import (
	"context"

	"carillon/internal/data/schema"
	"carillon/job"
	"carillon/job/recipe"
	"carillon/job/tasks"
)

// Corpus holds the examples of a recipe's datasets, after the validation split and the
// removal of duplicates.
type Corpus struct {
	examples exampleSet
	replayed exampleSet // they are not among the others; nil: nothing is replayed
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

// GroupBy gives the examples of a corpus with one dataset their groups, as split_by does. The column is optional: an example
// without a value in it stays on its own.
func (c *Corpus) GroupBy(name string) {
	column := c.report.Sources[0].Reading.Column(name)
	if column == nil {
		return
	}
	for i, x := range c.examples {
		c.examples[i].Group, _ = groupOf(x.Record, column) // "" with an error
	}
}

// Load is LoadFor a decoder. The base model does not matter if the datasets have their types, as those of a resolved
// spec do.
func Load(ctx context.Context, spec job.Spec, env Env) (*Corpus, error) {
	return LoadFor(ctx, spec, tasks.Decoder, env)
}

// LoadFor reads the data of a spec, and splits it. What the spec does not say about the columns is inferred, for a kind of
// base model; if the spec has an Input, they are read like that.
func LoadFor(ctx context.Context, spec job.Spec, base tasks.Base, env Env) (*Corpus, error) {
	return Read(ctx, ReadSettingsOf(spec), base, env)
}

// Read is LoadFor for data that belongs to no job, such as a file to evaluate on.
func Read(ctx context.Context, settings ReadSettings, base tasks.Base, env Env) (*Corpus, error) {
	c, err := readExamples(ctx, settings, base, env)
	if err != nil {
		return nil, err
	}
	return c, c.split(settings, env)
}

// Open is LoadFor with a recipe, which may leave the size of the validation set to its default. It adds what that depends
// on to the facts.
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
	return c, c.split(ReadSettingsOf(spec), env)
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

// split holds out the validation set, and then makes the changes that are only for the training set.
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
