package records

import (
	"cmp"
	"iter"
	"slices"
	"strconv"
	"strings"
)

// delimiters are the delimiters that can be detected. If several fit equally well, the first wins, because the
// later ones are more common inside cells.
var delimiters = []string{"\t", "||", ";", ",", "|"}

// rareDelimiters are never chosen, but a table of one column whose cells all have one is refused. Hive writes \x01.
var rareDelimiters = []string{"::", "^", "~", "\x01", "，"}

func delimiterName(delimiter string) string {
	switch delimiter {
	case "\t":
		return "tabs"
	case ";":
		return "semicolons"
	case ",":
		return "commas"
	}
	return strconv.Quote(delimiter)
}

// nearlyAll is the fraction of a text's lines that must fit a layout for that layout to be detected.
const nearlyAll = 0.95

// sample is the start of a text, split at a delimiter.
type sample struct {
	text, delimiter string
	rows            []row
	fit             float64 // the fraction of the rows that have as many cells as the first
}

// newSample parses the first bufferSize bytes of a text into rows of cells, without a title. It drops a line that this limit cuts off,
// unless that is the only one.
func newSample(text, delimiter string) sample {
	if len(text) >= bufferSize {
		text = text[:cmp.Or(strings.LastIndexByte(text[:bufferSize], '\n')+1, bufferSize)]
	}

	lines := textOf(text)
	rows := splitRows(lines, delimiter)
	if len(delimiter) == 1 {
		quoted := quotedRows(lines, delimiter, detectQuote(lines, delimiter))

		// Between tabs, quotes may be ordinary text, so interpret them only if that fits more rows.
		if delimiter != "\t" || fitOf(quoted) > fitOf(rows) {
			rows = quoted
		}
	}

	all := slices.DeleteFunc(slices.Collect(rows.all), row.isEmpty)
	all = all[titleRows(all):]
	return sample{text: text, delimiter: delimiter, rows: all, fit: fitOf(storedRows(all))}
}

// hasOneColumn reports whether the first row has one cell, as most others do.
func (s sample) hasOneColumn() bool {
	asWide, all := countAsWide(slices.Values(s.rows))
	return all > 0 && len(s.rows[0].cells) == 1 && 2*asWide > all
}

// delimiterInCells returns a delimiter that the first cell of the first row has, and that of nearly all others, or "". It must
// occur without a space after it, unlike in prose.
func (s sample) delimiterInCells() string {
	cells := column(s.rows, 0)
	for _, delimiter := range slices.Concat(delimiters, rareDelimiters) {
		if haveUnspaced(cells, delimiter) {
			return delimiter
		}
	}
	return ""
}

// haveUnspaced reports whether the first of several lines, and nearly all others, have a delimiter with text directly after it.
func haveUnspaced(lines []string, delimiter string) bool {
	has := func(line string) bool {
		line = strings.TrimSuffix(strings.TrimSpace(line), delimiter)
		return strings.Count(line, delimiter) > strings.Count(line, delimiter+" ")
	}

	n := 0
	for _, line := range lines {
		if has(line) {
			n++
		}
	}
	return n > 1 && has(lines[0]) && float64(n) >= nearlyAll*float64(len(lines))
}

// fitOf returns the fraction of the rows that have as many cells as the first row, or 0 if the first row has fewer
// than two cells.
func fitOf(rows rowSource) float64 {
	next := rows()
	if first, _ := next(); len(first.cells) < 2 {
		return 0
	}

	asWide, all := countAsWide(rows.all)
	return float64(asWide) / float64(all)
}

// countAsWide returns the number of rows that have as many cells as the first, and the number of all rows.
func countAsWide(rows iter.Seq[row]) (asWide, all int) {
	width := 0
	for r := range rows {
		if all == 0 {
			width = len(r.cells)
		}
		if len(r.cells) == width {
			asWide++
		}
		all++
	}
	return asWide, all
}

// csvDelimiter returns the delimiter of a file that is known to be a table: the one that fits most rows, or a comma if
// none fits more than half.
func csvDelimiter(text string) string {
	best := sample{delimiter: ",", fit: 0.5}
	for _, delimiter := range delimiters {
		if s := newSample(text, delimiter); s.fit > best.fit {
			best = s
		}
	}
	return best.delimiter
}

// tableDelimiter returns the delimiter of a text that is clearly a table, and "" for prose or code.
func tableDelimiter(text string) string {
	for _, delimiter := range delimiters {
		if newSample(text, delimiter).isTable() {
			return delimiter
		}
	}
	return ""
}

// headerDelimiter returns the delimiter that splits the first row into names of columns, and most rows into as many cells or more.
// It returns "" if there is none.
func headerDelimiter(text string) string {
	for _, delimiter := range delimiters {
		rows := newSample(text, delimiter).rows
		if len(rows) < 2 || !areColumnNames(rows[0].cells) {
			continue
		}

		wideEnough := slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return len(r.cells) < len(rows[0].cells) })
		if 2*len(wideEnough) > len(rows) {
			return delimiter
		}
	}
	return ""
}

// unevenDelimiter returns the delimiter of a text that may be a table with some broken rows, or a very short one. It returns "" for
// prose or code.
func unevenDelimiter(text string) string {
	for _, delimiter := range delimiters {
		s := newSample(text, delimiter)
		lines := slices.DeleteFunc(slices.Collect(strings.Lines(s.text)), isBlank)
		if s.fit > 0.5 && s.filledColumns() >= 2 && haveUnspaced(lines, delimiter) {
			return delimiter
		}
	}
	return ""
}

// isTable reports whether nearly all lines have the same number of columns, and at least two columns are filled.
// The second condition excludes source code: its leading tabs and trailing semicolons can split the lines evenly,
// but leave only one column with any text.
func (s sample) isTable() bool {
	const enoughRows = 5
	if s.fit < nearlyAll || len(s.rows) < 2 || s.filledColumns() < 2 {
		return false
	}
	if s.delimiter == "\t" {
		return true
	}

	// Prose has a space after each comma or semicolon, and a table usually does not. So require at least one delimiter
	// without a following space per row, on average.
	unspaced := strings.Count(s.text, s.delimiter) - strings.Count(s.text, s.delimiter+" ")
	asWide, _ := countAsWide(slices.Values(s.rows))
	return len(s.rows) >= enoughRows && unspaced >= asWide
}

// filledColumns returns the number of columns that have a value in most rows.
func (s sample) filledColumns() (n int) {
	for i := range s.rows[0].cells {
		values := slices.DeleteFunc(column(s.rows, i), isBlank)
		if 2*len(values) > len(s.rows) {
			n++
		}
	}
	return n
}

const (
	doubleQuote = `"`
	singleQuote = "'"
)

// detectQuote returns the quote character of a table. It prefers the double quote, because a single quote may be an
// apostrophe. The single quote wins if the table is valid only with it, or is valid with both and many cells begin with it.
func detectQuote(text text, delimiter string) string {
	opened := text.countCellsStartingWith(singleQuote, delimiter)

	isRegularWith := func(quote string) bool {
		return isStrictCSV(text, delimiter, quote) && fitOf(quotedRows(text, delimiter, quote)) == 1
	}
	if opened == 0 || !isRegularWith(singleQuote) {
		return doubleQuote
	}

	_, rows := countAsWide(quotedRows(text, delimiter, singleQuote).all)
	if 2*opened >= rows || !isRegularWith(doubleQuote) {
		return singleQuote
	}
	return doubleQuote
}
