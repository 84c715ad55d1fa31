package job

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
)

// ReplayWeight is the weight of a replayed dataset that has none.
const ReplayWeight = 0.1

// Fraction returns the dataset's weight with its default; 0: it has none.
func (d Dataset) Fraction() float64 {
	if d.Replay {
		return cmp.Or(d.Weight, ReplayWeight)
	}
	return d.Weight
}

// HasWeights reports whether any dataset has a weight.
func (s Data) HasWeights() bool {
	return slices.ContainsFunc(s.Datasets, func(d Dataset) bool { return d.Fraction() > 0 })
}

// ReplayFraction returns the fraction of all replayed datasets.
func (s Data) ReplayFraction() float64 {
	replayed, _, _ := s.sumWeights()
	return replayed
}

// sumWeights adds the weights of the replayed datasets and those of the others, and reports whether one has none.
func (s Data) sumWeights() (replayed, others float64, open bool) {
	for _, d := range s.Datasets {
		open = open || d.Fraction() == 0
		if d.Replay {
			replayed += d.Fraction()
		} else {
			others += d.Fraction()
		}
	}
	return replayed, others, open
}

// Fractions returns the fractions of the training examples, which add up to 1: first that of all datasets without a
// weight, then one for each of Datasets, which is 0 without a weight.
func (s Data) Fractions() []float64 {
	replayed, others, open := s.sumWeights()
	fractions, scale := []float64{1 - replayed - others}, 1.0
	if !open {
		fractions[0], scale = 0, (1-replayed)/others
	}
	for _, d := range s.Datasets {
		if d.Replay {
			fractions = append(fractions, d.Fraction())
		} else {
			fractions = append(fractions, d.Fraction()*scale)
		}
	}
	return fractions
}

// maxWeights is the most that weights may take from other datasets. Beyond it an epoch would be impractically long.
const maxWeights = 0.999

// checkMix checks weight, replay and balance_by.
func (s Spec) checkMix() *keyError {
	replayed, others, open := s.sumWeights()
	switch tested := slices.IndexFunc(s.TestDatasets, func(d Dataset) bool { return d.Fraction() > 0 }); {
	case tested >= 0:
		return &keyError{fmt.Sprintf("test_datasets[%d]", tested), "weight and replay are for training data; leave them out"}
	case len(s.Datasets) > 0 && s.Datasets[0].Replay:
		return &keyError{"datasets[0].replay", "true; expected the data of the task first, and what is replayed after it"}
	case replayed > maxWeights:
		return &keyError{
			"datasets", fmt.Sprintf("the replayed weights add up to %.4g; expected less than 1, so that a fraction is left for the task",
				replayed),
		}
	case open && replayed+others > maxWeights:
		return &keyError{
			"datasets", fmt.Sprintf(
				"the weights add up to %.4g; expected less than 1, so that a fraction is left for the datasets without a weight",
				replayed+others),
		}
	case s.IsFitted() && (s.BalanceBy != "" || s.HasWeights()):
		return &keyError{
			"method", s.Method +
				" uses every example once in each step, so weight, replay and balance_by cannot draw some more often; " +
				"use another method, such as lora",
		}
	}
	return nil
}

// WithReplay returns the recipe with a dataset that is only replayed, with a weight. If it replays that file already,
// only the weight changes.
func (r Recipe) WithReplay(path string, weight float64) Recipe {
	r = r.orEmpty()
	all := slices.Clone(r.spec.Datasets)
	i := slices.IndexFunc(all, func(d Dataset) bool { return d.Replay && samePath(d.Path, path) })
	if i < 0 {
		i = len(all)
		all = append(all, Dataset{Path: path, Replay: true})
	}
	all[i].Weight = weight
	r.spec.Datasets = all
	return r
}

func samePath(a, b string) bool {
	x, xerr := filepath.Abs(a)
	y, yerr := filepath.Abs(b)
	return xerr == nil && yerr == nil && x == y
}

// WithRoomFor returns chosen settings with room for replayed examples: a further length for the longest one, and a longer
// target. Only the batches that have such an example are padded to that length. Neither exceeds limit.
func (s Spec) WithRoomFor(longest, longestTarget, limit int) Spec {
	if n := min(PaddedLength(longest), limit); s.Auto.Lengths && n > s.SequenceLen {
		s.SequenceLen = n
		s.LengthBuckets = append(slices.Clone(s.LengthBuckets[max(0, len(s.LengthBuckets)+1-maxBuckets):]), n)
	}
	if s.Auto.Target {
		s.MaxTargetLength = max(s.MaxTargetLength, min(PaddedLength(longestTarget), limit))
	}
	return s
}

// SeedOfSplit returns the seed that decides the validation split.
func (s Spec) SeedOfSplit() uint64 { return *cmp.Or(s.SplitSeed, &s.Seed) }
