package data

import (
	"slices"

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

// addToSample gives the newest training row the same chance as all earlier ones (reservoir sampling), whatever the job's seed is.
func (c *rowCounter) addToSample(x shard.Example) {
	seen := c.Counts.Train

	at := len(c.Sample)
	if size := sampleSize(c.rows.packing.length); at < size {
		c.Sample = append(c.Sample, shard.Example{})
	} else if at = int(rng.NewKey(0, rng.ForBuckets).Uint32(uint64(seen)) % uint32(seen)); at >= size {
		return
	}

	c.Sample[at] = shard.Example{
		Tokens: slices.Clone(x.Tokens),
		Labels: slices.Clone(x.Labels),
		Starts: slices.Clone(x.Starts),
		Group:  x.Group,
	}
}

// Sample returns what the model reads of some training rows. A replayed dataset has the share of them that it has of an epoch.
func (t *Tokenized) Sample(spec job.Spec) []layout.Example {
	own := t.sets[0].Sample
	rows := slices.Clone(own)

	fractions := t.settings.Fractions()
	var replayed []float64
	ownFraction := 1.0
	for i, d := range t.settings.Datasets {
		if d.Replay {
			replayed = append(replayed, fractions[i+1])
			ownFraction -= fractions[i+1]
		}
	}

	for i, set := range t.sets[1:] {
		n := 1 + int(min(float64(len(own))*replayed[i]/ownFraction, float64(len(set.Sample))))
		rows = append(rows, set.Sample[:min(n, len(set.Sample))]...)
	}
	return textsOf(rows, t.info, spec)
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
