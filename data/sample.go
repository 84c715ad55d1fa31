package data

import (
	"context"
	"slices"

	"carillon/data/cache"
	"carillon/job"
	"carillon/job/layout"
	"carillon/job/recipe"
	"carillon/job/rng"
	"carillon/job/tasks"
	"carillon/shard"
)

// A job's lanes are fitted to a sample of its training rows, because lengths alone do not tell which tokens the rows share.

// sampleSize returns the number of rows in a sample, which bounds its memory. sequenceLen is the most tokens in a row.
func sampleSize(sequenceLen int) int {
	const (
		fewest = 64
		most   = 1024
		tokens = 1 << 22
	)
	return min(max(tokens/max(1, sequenceLen), fewest), most)
}

// addToSample gives the newest training row the same chance as all earlier ones (reservoir sampling), whatever the job's seed is. It
// also keeps the largest rows.
func (c *rowCounter) addToSample(x shard.Example) {
	for i, size := range sizesOf(x, c.Counts.Task) {
		if size > c.largestSizes[i] {
			c.Largest[i] = copyOf(x)
			c.largestSizes[i] = size
		}
	}

	seen := c.Counts.Train

	at := len(c.Sample)
	if size := sampleSize(c.rows.packing.length); at < size {
		c.Sample = append(c.Sample, shard.Example{})
	} else if at = int(rng.NewKey(0, rng.ForBuckets).Uint32(uint64(seen)) % uint32(seen)); at >= size {
		return
	}
	c.Sample[at] = copyOf(x)
}

// sizesOf returns the tokens of a row's texts and of its target: all of them, and those that are left if the texts share their beginnings.
func sizesOf(x shard.Example, task tasks.Task) [2]int {
	var texts []layout.Text
	whole := 0
	for _, row := range x.Rows(task) {
		texts = append(texts, layout.Text{Tokens: row.Tokens, Labels: row.Labels})
		whole += len(row.Tokens)
	}
	if task == tasks.Seq2SeqLM {
		whole += len(x.Labels)
	}

	distinct := whole
	for _, shared := range layout.SharedLengths(texts, whole) {
		distinct -= shared
	}
	return [2]int{whole, distinct}
}

// copyOf returns what a sample keeps of a row.
func copyOf(x shard.Example) shard.Example {
	return shard.Example{Tokens: slices.Clone(x.Tokens), Labels: slices.Clone(x.Labels), Starts: slices.Clone(x.Starts), Group: x.Group}
}

// Sample returns what the model reads of some training rows, each about as often as the job draws it.
func (t *Tokenized) Sample(ctx context.Context, spec job.Spec) (s recipe.Sample, err error) {
	for _, set := range t.sets {
		if len(set.Sample) > 0 {
			s.Largest = append(s.Largest, textsOf(set.Largest[:], t.info, spec)...)
		}
	}

	rows := t.sets[0].Sample
	s.AreDraws = !spec.IsFitted() && (t.pools != nil || spec.SamplerConfig().Balanced)
	if s.AreDraws {
		if rows, err = t.firstDraws(ctx, spec.SamplerConfig().Balanced); err != nil {
			return s, err
		}
	}

	s.Examples = textsOf(rows, t.info, spec)
	s.Mean = meanSizes(s.Examples)
	return s, nil
}

// firstDraws returns a sample for a job that draws some rows more often than others.
func (t *Tokenized) firstDraws(ctx context.Context, balanced bool) ([]shard.Example, error) {
	return cache.Value(t.cache(), t.key("draws"), func() ([]shard.Example, error) {
		draws := t.Index.FirstDraws(sampleSize(t.sets[0].packing.length), balanced)

		positions := map[int][]int{} // by the row's index
		for position, row := range draws {
			positions[row] = append(positions[row], position)
		}

		sample := make([]shard.Example, len(draws))
		err := t.EachRow(ctx, "drawing a sample", func(i int, row Row) error {
			for _, position := range positions[i] {
				sample[position] = copyOf(row.Example)
			}
			return nil
		})
		return sample, err
	})
}

// textsOf returns what a job's model reads of some rows.
func textsOf(rows []shard.Example, info shard.Info, spec job.Spec) (all []layout.Example) {
	for _, x := range rows {
		if info.Task == tasks.MaskedLM {
			x = shard.Example{Tokens: slices.Clone(x.Tokens), Labels: slices.Clone(x.Labels)}
			masking := shard.Masking{Probability: spec.MLMProbability, Vocab: 1}
			masking.Apply(shard.ValidationMaskKey(x.Tokens), x.Tokens, x.Labels)
		}
		all = append(all, info.Texts(x, spec.Reading()))
	}
	return all
}

// meanSizes measures the examples of a sample.
func meanSizes(sample []layout.Example) (m recipe.MeanSizes) {
	const unlimited = 1 << 30

	for i, x := range sample {
		load := layout.LoadOf(x, unlimited)
		m.Whole += load.Whole
		m.Distinct += load.Total()

		// Neighbors in a file may be more alike than the examples of a step.
		if other := (i + len(sample)/2) % len(sample); other != i {
			m.Shared += slices.Max(layout.SharedLengths([]layout.Text{x[0], sample[other][0]}, unlimited))
		}
	}

	n := max(1, len(sample))
	return recipe.MeanSizes{Whole: m.Whole / n, Distinct: m.Distinct / n, Shared: m.Shared / n}
}
