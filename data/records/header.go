package records

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const (
	maxTitle     = 5    // maximum number of title rows above the header
	comparedRows = 1000 // number of rows that header detection looks at
	minBody      = 2    // minimum number of rows below a header that has a title

	// It looks at fewer rows if they are large.
	comparedCells = 1 << 20
	comparedBytes = 64 << 20
)

// hasHeader reports whether the first row holds the names of the columns. It assumes a header unless the row's
// cells resemble the values below them.
func hasHeader(rows []row) bool {
	votes, body := firstRowVotes(rows)
	return votes >= 0 || (body > 0 && areColumnNumbers(rows[0].cells))
}

// titleRows returns how many rows of title precede the header, as is common in spreadsheets, or 0. Rows count as a
// title if they are followed by a row that is clearly a header, and that has at least twice as many filled cells, or else the
// first usual names.
func titleRows(rows []row) int {
	widest := 0
	namesAbove := 0

	for i, r := range rows[:min(len(rows), maxTitle+1)] {
		filled := len(slices.DeleteFunc(slices.Clone(r.cells), isBlank))
		names := countUsualNames(r.cells)

		if i > 0 && !slices.ContainsFunc(r.cells, startsLikeNumber) {
			votes, body := firstRowVotes(rows[i:])
			isWider := filled >= 2*widest && votes+names > 1
			isFirstWithNames := namesAbove == 0 && votes > 0 && areColumnNames(r.cells)
			if (isWider || isFirstWithNames) && body >= minBody {
				return i
			}
		}

		widest = max(widest, filled)
		namesAbove += names
	}

	return 0
}

// usualName matches the names that the columns of datasets often have, also in the plural, or with a number or another word, as in
// sentence1 and user_query.
var usualName = regexp.MustCompile(`(?i)^(\pL+[_ ])?(id|text|sentence|title|subject|body|content|message|review|comment|description|` +
	`document|article|passage|context|premise|hypothesis|question|query|prompt|instruction|input|source|system|user|` +
	`answer|completion|response|reply|assistant|output|summary|target|translation|chosen|rejected|positive|negative|` +
	`label|class|category|sentiment|intent|topic|tag|rating|score)s?[_ ]?\d?$`)

func countUsualNames(cells []string) (n int) {
	for _, cell := range cells {
		if usualName.MatchString(strings.TrimSpace(cell)) {
			n++
		}
	}
	return n
}

// areColumnNames reports whether all cells could be names, and at least two are usual ones.
func areColumnNames(cells []string) bool { return allHave(words, cells) && countUsualNames(cells) >= 2 }

// firstRowVotes estimates whether the first row is a header. Each of its cells is compared with the values below it,
// and votes for a header (positive) or for data (negative). The results are the sum of the votes, and the number of
// rows that the first row was compared with.
func firstRowVotes(rows []row) (votes, compared int) {
	first := rows[0].cells
	body := slices.Clone(rows[1:min(len(rows), comparedRows)])
	body = slices.DeleteFunc(body, func(r row) bool { return slices.Equal(r.cells, first) })

	for i, cell := range first {
		if !Missing(cell) {
			votes += headerVotes(strings.TrimSpace(cell), valuesOf(body, i))
		}
	}
	return votes, len(body)
}

// headerVotes returns a positive score if a cell looks like the name of the values below it, and a negative score
// if it looks like another such value.
func headerVotes(cell string, below []string) int {
	const decisive = 1000
	shape := shapeOf(cell)
	sameShape := slices.ContainsFunc(below, func(v string) bool { return shapeOf(v) == shape })

	switch {
	case slices.Contains(below, cell):
		return -1
	case len(below) > 0 && shape != numeric && allHave(numeric, below):
		return decisive
	case len(below) > 0 && !sameShape:
		return 1
	case shape != numeric && allHave(words, below) && areClasses(below):
		return 1
	case shape != words:
		return -1
	}
	return 0
}

// shape is a rough kind of cell.
type shape int

const (
	words    shape = iota // up to three words, like most column names
	numeric               // a number, a date or the like
	sentence              // more than three words
	question              // a sentence with a question mark, like the column names of a survey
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

// areClasses reports whether values come from a small, fixed set. A first cell that is not in such a set is probably
// the column's name. The test is that one more value would be new with a probability below 5%. That probability is
// estimated as the fraction of the values that occur only once (the Good-Turing estimate; Good, 1953).
func areClasses(values []string) bool {
	counts := map[string]int{}
	for _, v := range values {
		counts[v]++
	}

	once := 0
	for _, n := range counts {
		if n == 1 {
			once++
		}
	}

	return 20*once < len(values)
}

// areColumnNumbers reports whether cells are pandas' default column names 0, 1, 2 and so on. An unnamed index column may
// come first.
func areColumnNumbers(cells []string) bool {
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
