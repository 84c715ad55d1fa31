package guess

import "slices"

// findFlags detects binary label columns that use a blank for 0, or -1 for unlabeled records. It requires at least two
// columns with the same convention.
func (all columns) findFlags(rows int) {
	ticked := all.where(func(c *Column) bool { return c.hasOnly(1) && c.filled < rows })
	if len(ticked) > 1 {
		for _, c := range ticked {
			c.Kind = Class
			c.counts["0"] = rows - c.filled
			c.filled = rows
		}
	}

	// -1 can also be a real class, such as a negative sentiment. It is taken for "unlabeled" only if all columns with
	// the values -1, 0 and 1 have it in exactly the same records.
	signed := all.where(func(c *Column) bool { return c.hasOnly(-1, 0, 1) && c.values[0] > 0 && c.minusOnes != nil })
	disagrees := func(c *Column) bool { return !slices.Equal(c.minusOnes, signed[0].minusOnes) }
	if len(signed) > 1 && !slices.ContainsFunc(signed, disagrees) {
		for _, c := range signed {
			c.unlabeled = true
		}
	}
}

// hasOnly reports whether the column is not empty, and contains only the given numbers.
func (c *Column) hasOnly(numbers ...float64) bool {
	n := 0
	for _, x := range numbers {
		n += c.values[x]
	}
	return n > 0 && n == c.filled
}
