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

// hasLabelNumbers reports whether cells such as 8,20 are the numbers of several labels, and not decimals or thousands. No cell
// has a label twice, as 3,3 would. The lists ascend, or most labels after a separator also occur first. Beyond that, either many
// cells are no numbers, as 6,9,27 is, or most have a single label and the others have more endings than halves and quarters do.
func (c *Column) hasLabelNumbers() bool {
	if c.hasUnit || c.says(amount|key) || c.fraction(numberList.MatchString) < 1 {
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
	if 50*several < c.filled || grouped == several || !ascend && 2*shared < len(later) {
		return false
	}
	return 20*(c.filled-c.numbers) > c.filled || 2*several < c.filled && (c.numbers < c.filled || !c.areDecimals(later))
}

// areDecimals reports whether the numbers after a comma are as few as those of halves and quarters. In a column with a name
// such as labels, they must be those.
func (c *Column) areDecimals(endings map[int]bool) bool {
	quarters := []int{25, 5, 50, 75}
	isPlural := c.says(label|target) && strings.HasSuffix(strings.ToLower(c.Name), "s")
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
		n, _ := strconv.Atoi(text) // it has few digits
		numbers = append(numbers, n)
	}
	return numbers
}
