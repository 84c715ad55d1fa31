package data

import (
	"fmt"
	"slices"
	"strings"

	"carillon/data/guess"
	"carillon/data/schema"
)

// ValidationSplit holds out the validation examples, and records how.
type ValidationSplit struct {
	AtRandom bool   // val_set_size has drawn them without split_by
	How      string // what split_by or num_folds has done
	Later    int    // examples that are newer than the validation fold, and not used

	byDate bool // split_by has dates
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
	return err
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
