package records

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
)

// totalLabel matches what people and spreadsheets call a row of sums.
var totalLabel = regexp.MustCompile(`(?i)^((grand |sub-?)?totals?|sum|totale|totaal|summe|gesamt|gesamtergebnis|итого|合計|合计|总计) ?:?$`)

// mayBeTotal reports whether a row has such a label, and besides it only numbers and missing values.
func mayBeTotal(r row) bool {
	others := slices.DeleteFunc(slices.Clone(r.cells), func(cell string) bool {
		number, _ := cutUnit(strings.TrimSpace(cell))
		return Missing(cell) || startsLikeNumber(number)
	})
	return len(others) == 1 && totalLabel.MatchString(strings.TrimSpace(others[0]))
}

// maxFooter is the most rows that end a table from its totals on, such as an average and a note on the source.
const maxFooter = 5

// findFooter returns the table's last rows from the first one that may have totals, or nil. It ends the table's body there.
func (t *table) findFooter(bottom []row) []row {
	i := slices.IndexFunc(bottom, func(r row) bool { return r.line > t.bodyLine && mayBeTotal(r) })
	if i < 0 || t.width < 2 {
		t.totalLine = 0
		return nil
	}

	t.totalLine = bottom[i].line
	return bottom[i:]
}

// checkTotal decides about the first row of a footer. tallies describe the rows above it.
//
// If its numbers are the sums of their columns, it is left out. If they are like the others, it is a record, because "total" is also a
// word. Otherwise it may be a total that is out of date, and it becomes a bad record.
func (t *table) checkTotal(total row, rows rowSource, tallies []columnTally, defaultMark byte) (isRecord bool) {
	sums := make([]columnSum, min(len(total.cells), t.width))
	for i := range sums {
		sums[i] = columnSum{unit: tallies[i].unit(), mark: tallies[i].decimalMark(defaultMark)}
	}

	for r := range rows.all {
		if !t.isInBody(r) {
			continue
		}
		for i := range min(len(r.cells), len(sums)) {
			sums[i].add(r.cells[i])
		}
	}

	areSums := true
	unusual := ""
	for i, sum := range sums {
		x, ok := sum.parse(total.cells[i])
		if !ok {
			// A date, for example, is no sum.
			areSums = areSums && !startsLikeNumber(strings.TrimSpace(total.cells[i]))
			continue
		}

		areSums = areSums && sum.isAbout(x)
		if sum.isFarFrom(x) {
			unusual = total.cells[i]
		}
	}

	switch {
	case areSums:
		t.file.note("line %d left out, because it has the totals of the rows above it", total.line)
	case unusual != "":
		t.badTotal = Errorf(fmt.Sprintf("%s:%d", t.file.Name, total.line), "the row looks like a total, with %q: "+
			"remove it, or move it up if it is a record", unusual)
	default:
		return true
	}
	return false
}

// columnSum summarizes the numbers of a column.
type columnSum struct {
	unit string
	mark byte

	count                  int
	sum, smallest, largest float64
}

func (c *columnSum) parse(cell string) (float64, bool) {
	if c.unit != "" {
		return parseAmount(strings.TrimSpace(cell), c.unit, c.mark)
	}
	return parseNumber(strings.TrimSpace(cell), c.mark)
}

func (c *columnSum) add(cell string) {
	x, ok := c.parse(cell)
	if !ok {
		return
	}

	if c.count == 0 {
		c.smallest = x
		c.largest = x
	}
	c.count++
	c.sum += x
	c.smallest = min(c.smallest, x)
	c.largest = max(c.largest, x)
}

// isAbout reports whether x is the sum of several numbers, which may have been rounded since.
func (c *columnSum) isAbout(x float64) bool {
	const tolerance = 0.005
	return c.count > 1 && math.Abs(c.sum-x) <= tolerance*math.Abs(x)
}

// isFarFrom reports whether x is outside the range of the numbers, by more than the width of that range.
func (c *columnSum) isFarFrom(x float64) bool {
	width := c.largest - c.smallest
	return c.count == 0 || x < c.smallest-width || x > c.largest+width
}
