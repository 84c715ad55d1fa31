package guess

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

var (
	numberList = regexp.MustCompile(`^\d{1,4}((, ?|[;| ])\d{1,4})*$`)
	digits     = regexp.MustCompile(`\d+`)
	thousands  = regexp.MustCompile(`^\d{1,3}([, ]\d{3})+$`)
)

// hasLabelNumbers reports whether cells such as 8,20 are lists of label numbers, rather than numbers with a decimal comma
// or thousands separators.
func (c *Column) hasLabelNumbers() bool {
	if c.hasUnit || c.hinted(amount|key) || c.fraction(numberList.MatchString) < 1 {
		return false
	}

	first := map[int]bool{}
	later := map[int]bool{}
	several := 0
	grouped := 0
	ascend := true
	for cell, n := range c.counts {
		labels := numbersIn(cell)
		first[labels[0]] = true
		for i, label := range labels[1:] {
			// A list never has a label twice, as 3,3 would.
			if slices.Contains(labels[:i+1], label) {
				return false
			}
			later[label] = true
		}

		ascend = ascend && slices.IsSorted(labels)
		several += n * min(1, len(labels)-1)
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

	// Real lists are sorted, or else their later labels also occur in first place.
	looksLikeLists := ascend || 2*shared >= len(later)
	if 50*several < c.filled || grouped == several || !looksLikeLists {
		return false
	}

	// Cells such as 6,9,27 cannot be read as one number. Many of them settle the question.
	nonNumbers := c.filled - c.numbers
	if 20*nonNumbers > c.filled {
		return true
	}

	mostHaveOneLabel := 2*several < c.filled
	return mostHaveOneLabel && (nonNumbers > 0 || !c.areDecimals(later))
}

// areDecimals reports whether the numbers after the commas look like decimal places: there are at most three distinct
// ones. In a column with a plural name such as "labels", they must also be halves or quarters.
func (c *Column) areDecimals(endings map[int]bool) bool {
	quarters := []int{25, 5, 50, 75}
	isPlural := c.hinted(label|target) && strings.HasSuffix(strings.ToLower(c.Name), "s")
	for n := range endings {
		if isPlural && !slices.Contains(quarters, n) {
			return false
		}
	}
	return len(endings) <= 3
}

// numbersIn returns the numbers of a numberList.
func numbersIn(cell string) (numbers []int) {
	for _, text := range digits.FindAllString(cell, -1) {
		n, _ := strconv.Atoi(text) // numberList allows at most four digits.
		numbers = append(numbers, n)
	}
	return numbers
}
