package records

import (
	"slices"
	"strconv"
	"strings"
)

// hasHeader reports whether the first row has the names of the columns. It has, unless its cells look more like those
// below them than they differ.
func hasHeader(rows []row) bool {
	const enough = 1000
	first := rows[0].cells
	body := slices.DeleteFunc(slices.Clone(rows[1:min(len(rows), enough)]), func(r row) bool { return slices.Equal(r.cells, first) })
	votes := 0
	for i, cell := range first {
		if !Missing(cell) {
			votes += headerVotes(strings.TrimSpace(cell), valuesOf(body, i))
		}
	}
	return votes >= 0 || len(body) > 0 && areCounted(first)
}

// headerVotes says whether a cell is the name of the values below it (above 0), or one of them (below 0).
func headerVotes(cell string, below []string) int {
	const decisive = 1000
	shape := shapeOf(cell)
	sameShape := slices.ContainsFunc(below, func(v string) bool { return shapeOf(v) == shape })
	switch {
	case slices.Contains(below, cell):
		return -1
	case len(below) > 0 && shape != numeric && allHave(numeric, below):
		return decisive
	case len(below) > 0 && !sameShape, shape != numeric && allHave(words, below) && areClasses(below):
		return 1
	case shape != words:
		return -1
	}
	return 0
}

// shape is a rough kind of cell.
type shape int

const (
	words    shape = iota // up to three, as names have
	numeric               // a number, a date or the like
	sentence              // longer
	question              // surveys have these as names
)

func shapeOf(cell string) shape {
	switch n := len(strings.Fields(cell)); {
	case n <= 3 && startsLikeNumber(cell):
		return numeric
	case n <= 3:
		return words
	case strings.HasSuffix(cell, "?"):
		return question
	}
	return sentence
}

func allHave(s shape, cells []string) bool {
	return !slices.ContainsFunc(cells, func(cell string) bool { return shapeOf(cell) != s })
}

// valuesOf returns the cells of a column that are not missing.
func valuesOf(rows []row, i int) (values []string) {
	for _, cell := range column(rows, i) {
		if !Missing(cell) {
			values = append(values, strings.TrimSpace(cell))
		}
	}
	return values
}

// areClasses reports whether a further value would very likely be one of these. The chance of a new one is about the
// share of the values that occur once (Good, 1953).
func areClasses(values []string) bool {
	counts, once := map[string]int{}, 0
	for _, v := range values {
		counts[v]++
	}
	for _, n := range counts {
		if n == 1 {
			once++
		}
	}
	return 20*once < len(values)
}

// areCounted reports whether cells are 0, 1, 2 and so on, as pandas names columns, perhaps after its index.
func areCounted(cells []string) bool {
	if cells[0] == "" {
		cells = cells[1:]
	}
	for i, cell := range cells {
		if cell != strconv.Itoa(i) {
			return false
		}
	}
	return true
}
