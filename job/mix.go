package job

import (
	"cmp"
	"slices"
)

// ReplayWeight is the default weight of a replayed dataset, which is mixed into training only to limit forgetting.
const ReplayWeight = 0.1

// Fraction returns the dataset's weight, which defaults to ReplayWeight if it is replayed, and to 0 otherwise.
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

// ReplayFraction returns the fraction of the training examples that come from replayed datasets.
func (s Data) ReplayFraction() float64 {
	replayed, _, _ := s.SumWeights()
	return replayed
}

// SumWeights returns the total weights of the replayed datasets and of the others, and whether any dataset has
// no weight.
func (s Data) SumWeights() (replayed, others float64, hasUnweighted bool) {
	for _, d := range s.Datasets {
		if d.Fraction() == 0 {
			hasUnweighted = true
		}

		if d.Replay {
			replayed += d.Fraction()
		} else {
			others += d.Fraction()
		}
	}
	return replayed, others, hasUnweighted
}

// Fractions returns how the training examples are divided among the datasets. Element 0 is the fraction of all
// unweighted datasets together. Element i+1 is that of Datasets[i], or 0 if it is unweighted. The sum is 1.
func (s Data) Fractions() []float64 {
	replayed, others, hasUnweighted := s.SumWeights()

	// The unweighted datasets get the remainder. If there are none, the weights of the datasets that are not replayed
	// are scaled to fill it.
	remainder := 1 - replayed - others
	scale := 1.0
	if !hasUnweighted {
		remainder = 0
		scale = (1 - replayed) / others
	}

	fractions := []float64{remainder}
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
func (s Spec) SeedOfSplit() uint64 {
	if s.SplitSeed != nil {
		return *s.SplitSeed
	}
	return s.Seed
}

// IsRare reports whether a class of n examples is rare compared with the most common class.
func IsRare(n, mostCommon int) bool { return 4*n <= mostCommon }
