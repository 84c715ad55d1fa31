package data

import (
	"context"
	"slices"

	"carillon/job"
)

// Corpus holds the examples of a recipe's data sets, after the validation split and the
// removal of duplicates.
type Corpus struct {
	examples   []Example
	report     Report
	valSetSize float64 // that Load has chosen, if the recipe leaves it open
}

// Len returns the number of examples.
func (c *Corpus) Len() int { return len(c.examples) }

// Load reads the data of a recipe. It does not need the model.
func Load(ctx context.Context, spec job.Spec, progress Progress) (*Corpus, error) {
	examples, report, err := readAll(ctx, spec, progress)
	if err != nil {
		return nil, err
	}
	c := &Corpus{examples: examples, report: report}
	c.dropDuplicates(spec.DatasetExactDeduplication)
	if spec.Open.HeldOut && spec.ValSetSize == 0 {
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
