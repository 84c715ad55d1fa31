package records

import "strings"

// row is a line of a table, or several lines if a cell has line breaks.
type row struct {
	line  int // number of the row's first line, from 1
	cells []string
}

// isEmpty reports whether the row has several cells that are all empty, as Excel writes them below a table.
func (r row) isEmpty() bool { return len(r.cells) > 1 && areBlank(r.cells) }

// rowSource starts a pass over the rows of a table. Each pass parses the text again, because keeping the parsed rows
// could take many times as much memory as the text.
type rowSource func() rowCursor

// rowCursor returns the next row of a pass, or false after the last.
type rowCursor func() (row, bool)

// all yields the rows of a new pass.
func (s rowSource) all(yield func(row) bool) {
	next := s()
	for {
		r, ok := next()
		if !ok || !yield(r) {
			return
		}
	}
}

// storedRows returns a source of rows that are in memory.
func storedRows(rows []row) rowSource {
	return func() rowCursor {
		rest := rows

		return func() (row, bool) {
			if len(rest) == 0 {
				return row{}, false
			}

			first := rest[0]
			rest = rest[1:]
			return first, true
		}
	}
}

// lineRows turns each line of a text into a row by calling split. It skips the lines for which split returns nil.
func lineRows(text text, split func(line string) []string) rowSource {
	return func() rowCursor {
		next := text()
		number := 0

		return func() (row, bool) {
			for line := next(); line != ""; line = next() {
				number++
				if cells := split(strings.TrimSuffix(line, "\n")); cells != nil {
					return row{line: number, cells: cells}, true
				}
			}
			return row{}, false
		}
	}
}

// haveSameShape reports whether two tables have equally many rows, and in each row equally many cells.
func haveSameShape(a, b rowSource) bool {
	next := b()
	for r := range a.all {
		other, ok := next()
		if !ok || len(other.cells) != len(r.cells) {
			return false
		}
	}

	_, hasMore := next()
	return !hasMore
}
