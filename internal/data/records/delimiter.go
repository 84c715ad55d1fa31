package records

import (
	"cmp"
	"iter"
	"slices"
	"strconv"
	"strings"
)

// delimiters are what is looked for between the cells of a table. Of those that fit equally well the first is taken,
// because the later ones are more common inside cells.
var delimiters = []string{"\t", "||", ";", ",", "|"}

func delimiterName(delimiter string) string {
	return cmp.Or(map[string]string{"\t": "tabs", ";": "semicolons", ",": "commas"}[delimiter], strconv.Quote(delimiter))
}

// nearlyAll is the fraction of its lines that must fit a layout before a text is taken to have it.
const nearlyAll = 0.95

// sample is the start of a text, split at a delimiter.
type sample struct {
	text, delimiter string
	rows            []row
	fit             float64 // fraction of the rows with as many cells as the first; 0 if that has one
}

// newSample splits the whole lines among the first bufferSize bytes of a text.
func newSample(text, delimiter string) sample {
	if len(text) >= bufferSize {
		text = text[:strings.LastIndexByte(text[:bufferSize], '\n')+1]
	}

	rows := splitRows(text, delimiter)
	if len(delimiter) == 1 {
		quoted := quotedRows(text, delimiter, detectQuote(text, delimiter))
		if delimiter != "\t" || fitOf(quoted) > fitOf(rows) {
			rows = quoted
		}
	}
	return sample{text: text, delimiter: delimiter, rows: slices.Collect(rows.all), fit: fitOf(rows)}
}

// fitOf returns the fraction of the rows that have as many cells as the first, or 0 if that has only one.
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

// isTable reports whether nearly all lines have the same columns, of which two are filled. Code has tabs at the starts
// of its lines and semicolons at their ends, and prose has a space after each comma.
func (s sample) isTable() bool {
	const enoughRows = 5
	if s.fit < nearlyAll || len(s.rows) < 2 || s.filledColumns() < 2 {
		return false
	}
	unspaced := strings.Count(s.text, s.delimiter) - strings.Count(s.text, s.delimiter+" ")
	asWide, _ := countAsWide(slices.Values(s.rows))
	return s.delimiter == "\t" || len(s.rows) >= enoughRows && unspaced >= asWide
}

// filledColumns returns the number of columns that have a value in most rows.
func (s sample) filledColumns() (n int) {
	for i := range s.rows[0].cells {
		if 2*len(slices.DeleteFunc(column(s.rows, i), isBlank)) > len(s.rows) {
			n++
		}
	}
	return n
}
