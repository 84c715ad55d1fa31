package data

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"carillon/data/guess"
	"carillon/data/schema"
	"carillon/job"
)

// Corpus holds the examples of a recipe's datasets, after the validation split and the
// removal of duplicates.
type Corpus struct {
	examples   []schema.Example
	report     Report
	valSetSize float64 // the val_set_size that Load chose, if the recipe does not set it
	byDate     bool    // split_by has dates

	replay *Corpus // the examples of replayed files, which are not among the others; nil: nothing is replayed
}

// Len returns the number of examples.
func (c *Corpus) Len() int { return len(c.examples) }

// Examples returns all examples but the replayed ones, in the order of the data. Do not change them.
func (c *Corpus) Examples() []schema.Example { return c.examples }

// Sources describes the datasets.
func (c *Corpus) Sources() []Source { return c.report.Sources }

// Load is LoadFor a decoder. The base model plays no part if the datasets have their types, as those of a resolved
// spec do.
func Load(ctx context.Context, spec job.Spec, env Env) (*Corpus, error) {
	return LoadFor(ctx, spec, guess.Decoder, env)
}

// LoadFor reads the data of a recipe. What the recipe does not say about the columns is guessed, for a kind of base
// model; if the spec has an Input, they are read like that.
func LoadFor(ctx context.Context, spec job.Spec, base guess.Base, env Env) (*Corpus, error) {
	examples, report, err := readAll(ctx, spec, base, env)
	if err != nil {
		return nil, err
	}
	c := &Corpus{examples: examples, report: report}
	c.setReplayedAside(spec)
	env = orQuiet(env)
	env.Progress("looking for duplicates", 0, 0)
	c.mergeSpellings(spec.Labels)
	c.dropDuplicates(spec.DatasetExactDeduplication)
	c.tidyReplayed(spec)
	env.Progress("holding examples out", 0, 0)
	if err := c.split(spec); err != nil {
		return nil, err
	}
	c.keepShare(spec)
	env.Progress("looking for overlap with the validation examples", 0, 0)
	c.dropOverlap(spec.RemoveOverlap)
	return c, c.addSwapped(spec)
}

// split holds out the validation examples, and tells the report how.
func (c *Corpus) split(spec job.Spec) (err error) {
	split, byDate := Split, spec.SplitBy != ""
	for _, s := range c.report.Sources {
		byDate = byDate && (s.Replay || s.Reading.Column(spec.SplitBy).Kind == guess.Date)
	}
	if c.byDate = byDate; spec.NumFolds > 0 {
		return c.holdOutFold(spec, byDate)
	}
	if byDate {
		split = splitByDate
	}
	if spec.Auto.Validation && spec.ValSetSize == 0 {
		c.chooseSplit(split, spec)
	} else {
		err = split(c.examples, spec.ValSetSize, spec.SeedOfSplit())
	}
	if spec.ValSetSize > 0 || c.valSetSize > 0 {
		c.describeSplit(spec.SplitBy, byDate)
	}
	return err
}

func (c *Corpus) describeSplit(by string, byDate bool) {
	c.report.AtRandom = by == ""
	if by != "" {
		c.report.ValidationHow = fmt.Sprintf("whole groups by %q", by)
	}
	if !byDate {
		return
	}
	if validation := slices.DeleteFunc(slices.Clone(c.examples), func(x schema.Example) bool { return !x.Validation }); len(validation) > 0 {
		first := slices.MinFunc(validation, func(a, b schema.Example) int { return strings.Compare(a.Group, b.Group) })
		c.report.ValidationHow = fmt.Sprintf("the newest by %q, from %s", by, first.Group)
	}
}

// chooseSplit holds out a share that suits the number of examples. It holds out nothing if the data cannot be
// split. Unless the recipe asks for groups, it also holds out nothing if equal examples are so many that more than a
// third would be missing from the training.
func (c *Corpus) chooseSplit(split func([]schema.Example, float64, uint64) error, spec job.Spec) {
	size, all := job.ChooseValidation(c.Len()), slices.Clone(c.examples)
	if split(all, size, spec.SeedOfSplit()) == nil && (spec.SplitBy != "" || 3*countValidation(all) <= len(all)) {
		c.examples, c.valSetSize = all, size
	}
}
