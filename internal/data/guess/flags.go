package guess

import "slices"

// findFlags finds columns of 0 and 1 that are written otherwise. It takes several that are alike to tell.
func (all columns) findFlags(rows int) {
	if ticked := all.where(func(c *Column) bool { return c.hasOnly(1) && c.filled < rows }); len(ticked) > 1 {
		for _, c := range ticked { // an empty cell is a 0
			c.Kind = Class
			c.counts["0"] = rows - c.filled
			c.filled = rows
		}
	}
	signed := all.where(func(c *Column) bool { return c.hasOnly(-1, 0, 1) && c.values[0] > 0 && c.minusOnes != nil })
	for _, c := range signed {
		c.unlabeled = len(signed) > 1 &&
			!slices.ContainsFunc(signed, func(other *Column) bool { return !slices.Equal(c.minusOnes, other.minusOnes) })
	}
}

// hasOnly reports whether the column has values, and all are among some numbers.
func (c *Column) hasOnly(numbers ...float64) bool {
	n := 0
	for _, x := range numbers {
		n += c.values[x]
	}
	return n > 0 && n == c.filled
}
