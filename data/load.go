package data

import (
	"context"
	"slices"

	"carillon/data/schema"
	"carillon/job"
)

// Corpus holds the examples of a recipe's data sets, after the validation split and the
// removal of duplicates.
type Corpus struct {
	examples   []schema.Example
	report     Report
	valSetSize float64 // the val_set_size that Load chose, if the recipe does not set it
}

// Len returns the number of examples.
func (c *Corpus) Len() int { return len(c.examples) }

// Examples returns all examples, in the order of the data. Do not change them.
func (c *Corpus) Examples() []schema.Example { return c.examples }

// Sources describes the data sets.
func (c *Corpus) Sources() []Source { return c.report.Sources }

// Load reads the data of a recipe. It does not need the model.
func Load(ctx context.Context, spec job.Spec, env Env) (*Corpus, error) {
	examples, report, err := readAll(ctx, spec, env)
	if err != nil {
		return nil, err
	}
	c := &Corpus{examples: examples, report: report}
	c.mergeSpellings(spec.Labels)
	c.dropDuplicates(spec.DatasetExactDeduplication)
	if spec.Auto.HeldOut && spec.ValSetSize == 0 {
		c.chooseSplit(spec.Seed)
	} else if err := Split(c.examples, spec.ValSetSize, spec.Seed); err != nil {
		return nil, err
	}
	c.dropOverlap(spec.RemoveOverlap)
	return c, nil
}

// chooseSplit holds out a share that suits the number of examples. It holds out nothing if the data cannot be
// split, or only into such large groups that more than a third would be missing from the training.
func (c *Corpus) chooseSplit(seed uint64) {
	size, split := job.ChooseHeldOut(c.Len()), slices.Clone(c.examples)
	if Split(split, size, seed) == nil && 3*countHeldOut(split) <= len(split) {
		c.examples, c.valSetSize = split, size
	}
}
