package guess

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

var (
	numberList = regexp.MustCompile(`^\d{1,4}((, ?|[;| ])\d{1,4})*$`) // such as "8,20" or "3; 7"
	digits     = regexp.MustCompile(`\d+`)
	thousands  = regexp.MustCompile(`^\d{1,3}([, ]\d{3})+$`) // such as "1,234,567"
)

// hasLabelNumbers reports whether cells such as 8,20 are lists of label numbers, rather than numbers with a decimal comma
// or thousands separators.
func (c *Column) hasLabelNumbers() bool {
	if c.hasUnit || c.hinted(amount|key) || c.fraction(numberList.MatchString) < 1 {
		return false
	}

	first := map[int]bool{} // the numbers that start a cell
	later := map[int]bool{} // the numbers in any other position
	several := 0            // how many cells hold several numbers
	grouped := 0            // how many cells look like one number with thousands separators
	ascend := true
	for cell, n := range c.counts {
		labels := numbersIn(cell)

		// A list never repeats a label, so a cell such as 3,3 rules out lists.
		if len(slices.Compact(slices.Sorted(slices.Values(labels)))) < len(labels) {
			return false
		}

		first[labels[0]] = true
		for _, label := range labels[1:] {
			later[label] = true
		}

		ascend = ascend && slices.IsSorted(labels)
		if len(labels) > 1 {
			several += n
		}
		if thousands.MatchString(cell) {
			grouped += n
		}
	}

	shared := 0
	for label := range later {
		if first[label] {
			shared++
		}
	}

	// In lists of labels, either each cell is sorted, or the order is arbitrary, and then most labels that follow a
	// separator also start some cell. If neither holds, the later numbers are more likely decimal places.
	looksLikeLists := ascend || 2*shared >= len(later)
	listsAreRare := 50*several < c.filled
	if listsAreRare || grouped == several || !looksLikeLists {
		return false
	}

	// A cell such as 6,9,27 cannot be one number. If over 5% of the cells are like that, the column holds lists.
	nonNumbers := c.filled - c.numbers
	if 20*nonNumbers > c.filled {
		return true
	}

	mostHaveOneLabel := 2*several < c.filled
	return mostHaveOneLabel && (nonNumbers > 0 || !c.areDecimals(later))
}

// areDecimals reports whether cells such as 3,5 are numbers with a decimal comma. endings is the set of numbers that occur
// after a comma. Decimals such as ratings have few distinct endings, so the set may have at most three members. A plural
// column name such as "labels" suggests lists, so such a column must also have only the endings of halves and quarters: 25,
// 5, 50 or 75.
func (c *Column) areDecimals(endings map[int]bool) bool {
	if len(endings) > 3 {
		return false
	}

	hasPluralName := c.hinted(label|target) && strings.HasSuffix(strings.ToLower(c.Name), "s")
	if !hasPluralName {
		return true
	}

	quarters := []int{25, 5, 50, 75}
	for ending := range endings {
		if !slices.Contains(quarters, ending) {
			return false
		}
	}
	return true
}

// numbersIn returns the numbers in a cell, which must match numberList.
func numbersIn(cell string) (numbers []int) {
	for _, text := range digits.FindAllString(cell, -1) {
		n, _ := strconv.Atoi(text) // numberList allows at most four digits.
		numbers = append(numbers, n)
	}
	return numbers
}
