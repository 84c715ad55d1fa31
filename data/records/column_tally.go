package records

import (
	"maps"
	"slices"
	"strings"
)

// columnTally summarizes the cells of a table's column, without keeping them. The zero value is ready to use.
type columnTally struct {
	hasValue    bool           // at least one cell is not blank
	hasNonWhole bool           // at least one cell is not a whole number
	units       map[string]int // how many numbers have each unit; "" counts those without a unit

	// Evidence for the column's decimal mark. Cells with a unit are tallied apart, because they only count as numbers
	// if the column as a whole turns out to have a unit.
	asWritten   neededMarks // from plain numbers, such as "3,5"
	withoutUnit neededMarks // from cells such as "3,5 €", after removing the unit
}

// add counts a cell.
func (c *columnTally) add(cell string) {
	c.hasValue = c.hasValue || !isBlank(cell)
	c.hasNonWhole = c.hasNonWhole || notWhole(cell)

	cell = strings.TrimSpace(cell)
	c.asWritten.add(cell)

	number, unit := cutUnit(cell)
	if unit != "" {
		c.withoutUnit.add(strings.TrimSpace(number))
	}

	if startsLikeNumber(number) {
		if c.units == nil {
			c.units = map[string]int{}
		}
		c.units[unit]++
	}
}

// unit returns the most common unit of the numbers, which may be "".
func (c *columnTally) unit() (common string) {
	for _, unit := range slices.Sorted(maps.Keys(c.units)) {
		if c.units[unit] > c.units[common] {
			common = unit
		}
	}
	return common
}

// decimalMark returns the column's decimal mark. It returns defaultMark if no cell requires a particular mark, and 0
// if some cells require a point and others a comma.
func (c *columnTally) decimalMark(defaultMark byte) byte {
	hasUnit := c.unit() != ""
	point := c.asWritten.point || (hasUnit && c.withoutUnit.point)
	comma := c.asWritten.comma || (hasUnit && c.withoutUnit.comma)

	switch {
	case point && comma:
		return 0
	case point:
		return '.'
	case comma:
		return ','
	}
	return defaultMark
}

// neededMarks records which decimal marks a set of texts requires: 3.5 requires a point, and 3,5 a comma.
type neededMarks struct {
	point, comma bool
}

func (m *neededMarks) add(text string) {
	if !startsLikeNumber(text) {
		return
	}

	_, isPoint := withPoint(text)
	_, isComma := withComma(text)
	switch {
	case isPoint && !isComma:
		m.point = true
	case isComma && !isPoint:
		m.comma = true
	}
}
