package job

import (
	"cmp"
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
	replayed, _, _ := s.SumWeights()
	return replayed
}

// SumWeights adds the weights of the replayed datasets and those of the others, and reports whether one has none.
func (s Data) SumWeights() (replayed, others float64, open bool) {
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
	replayed, others, open := s.SumWeights()
	fractions := []float64{1 - replayed - others}
	scale := 1.0
	if !open {
		fractions[0] = 0
		scale = (1 - replayed) / others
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

// SeedOfSplit returns the seed that decides the validation split.
func (s Spec) SeedOfSplit() uint64 { return *cmp.Or(s.SplitSeed, &s.Seed) }

// IsRare reports whether a class of n examples is rare compared with the most common class.
func IsRare(n, mostCommon int) bool { return 4*n <= mostCommon }
