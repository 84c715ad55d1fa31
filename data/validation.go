package data

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"carillon/internal/data/guess"
	"carillon/internal/data/schema"
	"carillon/metrics"
)

// ValidationSplit holds out the validation examples, and records how.
type ValidationSplit struct {
	AtRandom bool   // val_set_size has drawn them without split_by
	How      string // what split_by or num_folds has done
	Later    int    // examples that are newer than the validation fold, and not used

	byDate     bool  // split_by has dates
	groupSizes []int // the examples of each group of split_by that val_set_size has held out
}

// hasDates reports whether a column, which may be "", has dates in all datasets that are not replayed.
func hasDates(sources []Source, column string) bool {
	lacksDates := func(s Source) bool { return !s.Replay && s.Reading.Column(column).Kind != guess.Date }
	return column != "" && !slices.ContainsFunc(sources, lacksDates)
}

// holdOut marks the validation examples.
func (v *ValidationSplit) holdOut(examples *exampleSet, settings ReadSettings) (err error) {
	if settings.NumFolds > 0 {
		return v.holdOutFold(examples, settings)
	}

	err = v.split(*examples, settings.ValSetSize, settings.Seed)
	if settings.ValSetSize > 0 {
		v.describe(*examples, settings.SplitBy)
	}
	if settings.ValSetSize > 0 && settings.SplitBy != "" {
		v.groupSizes = heldOutSizes(*examples)
	}
	return err
}

// heldOutSizes returns the number of examples in each group of the validation set, in ascending order.
func heldOutSizes(examples exampleSet) []int {
	sizes := map[string]int{}
	for _, x := range examples {
		if x.Validation {
			sizes[cmp.Or(x.Group, x.From)]++
		}
	}
	return slices.Sorted(maps.Values(sizes))
}

// warnings says if the scores of the validation set will rest on too few groups.
func (v ValidationSplit) warnings() []string {
	const advice = "raise val_set_size, cross-validate, or split by a column with more values"

	examples := 0
	for _, size := range v.groupSizes {
		examples += size
	}

	switch groups := len(v.groupSizes); {
	case groups == 0:
		return nil
	case groups < metrics.MinGroups:
		return []string{fmt.Sprintf("split_by holds out only %s, and a verdict needs %d: %s",
			plural(groups, "group"), metrics.MinGroups, advice)}
	case 2*slices.Max(v.groupSizes) > examples:
		return []string{fmt.Sprintf("one group of split_by has %d of the %d validation examples, and decides the scores: %s",
			slices.Max(v.groupSizes), examples, advice)}
	}
	return nil
}

func (v *ValidationSplit) split(examples exampleSet, size float64, seed uint64) error {
	if v.byDate {
		return splitByDate(examples, size)
	}
	return Split(examples, size, seed)
}

// canHoldOut reports whether the examples can be split with a default size. Unless the recipe asks for groups, they also
// cannot if equal examples are so many that more than a third would be missing from the training set.
func (v *ValidationSplit) canHoldOut(examples exampleSet, size float64, settings ReadSettings) bool {
	trial := slices.Clone(examples)
	if v.split(trial, size, settings.Seed) != nil {
		return false
	}
	return settings.SplitBy != "" || 3*countValidation(trial) <= len(trial)
}

func (v *ValidationSplit) describe(examples exampleSet, by string) {
	v.AtRandom = by == ""
	if by != "" {
		v.How = fmt.Sprintf("whole groups by %q", by)
	}
	if !v.byDate {
		return
	}
	if validation := examples.where(func(x schema.Example) bool { return x.Validation }); len(validation) > 0 {
		first := slices.MinFunc(validation, func(a, b schema.Example) int { return strings.Compare(a.Group, b.Group) })
		v.How = fmt.Sprintf("the newest by %q, from %s", by, first.Group)
	}
}
