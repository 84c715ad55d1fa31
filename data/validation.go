package data

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"carillon/data/guess"
	"carillon/metrics"
)

// ValidationSplit records how the validation set was held out.
type ValidationSplit struct {
	AtRandom bool   // the examples were drawn at random, without split_by
	How      string // description of a split by split_by or num_folds
	Later    int    // examples that are newer than the validation fold, and not used
	Moved    int    // examples that a fork has moved to the other side

	byDate   bool  // the split_by column contains dates
	keySizes []int // number of held-out examples for each value of split_by
}

// hasDates reports whether a column contains dates in every dataset, ignoring replayed ones. It is false if column is "".
func hasDates(sources []Source, column string) bool {
	lacksDates := func(s Source) bool { return !s.Replay && s.Reading.Column(column).Kind != guess.Date }
	return column != "" && !slices.ContainsFunc(sources, lacksDates)
}

// holdOut marks the validation examples.
func (v *ValidationSplit) holdOut(examples *exampleSet, settings ReadSettings) error {
	if settings.NumFolds > 0 {
		return v.holdOutFold(examples, settings)
	}

	if err := v.split(*examples, settings.ValSetSize, settings.Seed); err != nil {
		return err
	}

	if settings.ValSetSize > 0 {
		v.describe(*examples, settings.SplitBy)
		if settings.SplitBy != "" {
			v.keySizes = heldOutSizes(*examples)
		}
	}
	return nil
}

// heldOutSizes returns the number of validation examples per split key, in ascending order.
func heldOutSizes(examples exampleSet) []int {
	sizes := map[string]int{}
	for _, e := range examples {
		if e.Validation {
			sizes[e.SplitKey]++
		}
	}
	return slices.Sorted(maps.Values(sizes))
}

// warnings warns if the validation scores will rest on too few values of split_by.
func (v ValidationSplit) warnings() []string {
	const advice = "raise val_set_size, cross-validate, or split by a column with more values"

	examples := 0
	for _, size := range v.keySizes {
		examples += size
	}

	switch groups := len(v.keySizes); {
	case groups == 0:
		return nil
	case groups < metrics.MinGroups:
		return []string{fmt.Sprintf("split_by holds out only %s, and a verdict needs %d: %s",
			plural(groups, "group"), metrics.MinGroups, advice)}
	case 2*slices.Max(v.keySizes) > examples:
		return []string{fmt.Sprintf("one group of split_by has %d of the %d validation examples, and decides the scores: %s",
			slices.Max(v.keySizes), examples, advice)}
	}
	return nil
}

func (v *ValidationSplit) split(examples exampleSet, size float64, seed uint64) error {
	if v.byDate {
		return splitByDate(examples, size)
	}
	return splitAtRandom(examples, size, seed)
}

// canHoldOut tries the split, and reports whether it gives a usable validation set. Related examples are held out together, so the
// set may turn out much larger than size asks for. A set with more than a third of the data counts as unusable, unless the user has
// chosen the grouping with split_by. The examples must all be for training, and remain so.
func (v *ValidationSplit) canHoldOut(examples exampleSet, size float64, settings ReadSettings) bool {
	defer func() {
		for i := range examples {
			examples[i].Validation = false
		}
	}()

	if v.split(examples, size, settings.Seed) != nil {
		return false
	}
	return settings.SplitBy != "" || 3*examples.countValidation() <= len(examples)
}

// describe sets v.AtRandom and v.How after a split. column is the value of split_by.
func (v *ValidationSplit) describe(examples exampleSet, column string) {
	v.AtRandom = column == ""
	if column != "" {
		v.How = fmt.Sprintf("whole groups by %q", column)
	}
	if !v.byDate {
		return
	}

	if validation := examples.where(isValidation); len(validation) > 0 {
		first := slices.MinFunc(validation, func(a, b entry) int { return strings.Compare(a.SplitKey, b.SplitKey) })
		v.How = fmt.Sprintf("the newest by %q, from %s", column, first.SplitKey)
	}
}
