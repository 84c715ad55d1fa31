package records

import (
	"bufio"
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"carillon/job"
)

func newCSV(f *File, _ *bufio.Reader, d job.Dataset) (rowReader, error) {
	text := f.text
	start := text.start()

	// The commas between an object's fields would pass for delimiters.
	if d.DsType == "" && d.Delimiter == "" && startOfJSON.MatchString(start) {
		err := fmt.Errorf("%s:1: this is JSON, not CSV: rename the file to .json, or set ds_type: json", f.Name)
		return nil, job.FixableInDataset(err, "ds_type", "json")
	}

	// A first line such as "sep=;" tells Excel the delimiter.
	first, _, _ := strings.Cut(start, "\n")
	if len(first) == len("sep=;") && strings.HasPrefix(first, "sep=") {
		text = text.changed(func(number int, line string) string {
			if number == 1 {
				return "\n"
			}
			return line
		})
		d.Delimiter = cmp.Or(d.Delimiter, first[len("sep="):])
	}

	if d.Delimiter != "" {
		return newDelimited(f, text, d)
	}
	return newDetected(f, text, d, ",", csvDelimiter(start))
}

func newTSV(f *File, _ *bufio.Reader, d job.Dataset) (rowReader, error) {
	if d.Delimiter != "" {
		return newDelimited(f, f.text, d)
	}
	return newDetected(f, f.text, d, "\t", "\t")
}

// newDetected returns the table in a file whose format has a usual delimiter. It uses the likely one, unless that gives one column
// and the text is clearly a table with another.
func newDetected(f *File, text text, d job.Dataset, usual, likely string) (*table, error) {
	start := text.start()
	d.Delimiter = likely

	if s := newSample(start, likely); s.hasOneColumn() {
		other := cmp.Or(tableDelimiter(start), headerDelimiter(start))
		if inCells := s.delimiterInCells(); other == "" && inCells != "" {
			return nil, unevenTableError(f.Name, inCells, "delimiter", likely)
		}
		d.Delimiter = cmp.Or(other, likely)
	}

	if d.Delimiter != usual {
		f.note("the columns are separated by %s", delimiterName(d.Delimiter))
	}
	return newDelimited(f, text, d)
}

// unevenTableError is for a file that would have one column, although its lines have a delimiter. Setting key to value keeps it so.
func unevenTableError(file, delimiter, key, value string) error {
	if delimiter == value {
		err := fmt.Errorf("%s: each line is one cell in quotes, with %s inside: remove the quotes around the lines, "+
			"or set delimiter: %q to read one column", file, delimiterName(delimiter), delimiter)
		return job.FixableInDataset(err, key, value)
	}

	err := fmt.Errorf("%s: the lines have %s, but do not clearly form a table: set delimiter: %q if they do, or else %s: %q",
		file, delimiterName(delimiter), delimiter, key, value)
	return job.FixableInDataset(err, "delimiter", delimiter)
}

// newDelimited returns the table in a text whose cells are separated by d.Delimiter.
func newDelimited(f *File, text text, d job.Dataset) (*table, error) {
	isLongDelimiter := utf8.RuneCountInString(d.Delimiter) > 1
	var rows rowSource
	switch {
	case d.QuoteChar == job.NoQuotes, d.QuoteChar == "" && isLongDelimiter:
		rows = splitRows(text, d.Delimiter)
	case isLongDelimiter || d.QuoteChar == d.Delimiter:
		return nil, fmt.Errorf("%s: quotechar %q with the delimiter %q: expected a delimiter of one other character",
			f.Name, d.QuoteChar, d.Delimiter)
	case d.QuoteChar == "" && d.Delimiter == "\t":
		rows = tsvRows(f, text)
	default:
		var err error
		if rows, err = csvRows(f, text, d.Delimiter, d.QuoteChar); err != nil {
			return nil, err
		}
	}

	return newTable(f, rows, d)
}

// csvRows reads CSV as specified in RFC 4180. Like pandas, it also accepts quotes inside an unquoted cell. If quote
// is "", the quote character is detected.
func csvRows(f *File, text text, delimiter, quote string) (rowSource, error) {
	if _, err := newCSVReader(textOf(""), delimiter, doubleQuote).Read(); err != io.EOF {
		return nil, fmt.Errorf("%s: delimiter %q: expected neither a quote nor a line break", f.Name, delimiter)
	}

	isDetected := quote == ""
	quote = cmp.Or(quote, doubleQuote)
	bareQuotes, err := checkQuotes(text, delimiter, quote)

	// Detection reads the whole file, which would delay the refusal of a huge one.
	isRefused := errors.Is(err, errLimit) && textOf(text.start()).countCellsStartingWith(singleQuote, delimiter) == 0
	if isDetected && !isRefused && detectQuote(text, delimiter) == singleQuote {
		f.note("the quotes around cells are %s (quotechar sets another character, or none)", singleQuote)
		return quotedRows(text, delimiter, singleQuote), nil
	}

	if err != nil {
		err = fmt.Errorf("%s:%w", f.Name, err)
		if _, isQuote := errors.AsType[*quoteError](err); isQuote && fitOf(splitRows(text, delimiter)) == 1 {
			err = fmt.Errorf("%w; if all quotes are text, set quotechar: %s", err, job.NoQuotes)
			return nil, job.FixableInDataset(err, "quotechar", job.NoQuotes)
		}
		return nil, err
	}

	if bareQuotes > 0 {
		f.note("quotes inside cells that are not in quotes are read as text, in %s", plural(bareQuotes, "record"))
	}
	return quotedRows(text, delimiter, quote), nil
}

// tsvRows reads tab-separated values. In IANA's definition quotes are ordinary text, but pandas and Excel quote
// cells as in CSV. tsvRows interprets quotes as CSV does if all of them are valid CSV. There is one exception: if all
// lines have the same number of tabs, and interpreting the quotes would merge cells or lines, the quotes are text.
func tsvRows(f *File, text text) rowSource {
	plain := splitRows(text, "\t")
	if text.countCellsStartingWith(doubleQuote, "\t") == 0 {
		return plain
	}

	quoted := quotedRows(text, "\t", doubleQuote)
	joinsRegularRows := func() bool {
		asWide, all := countAsWide(plain.all)
		return asWide == all && !haveSameShape(plain, quoted)
	}
	if !isStrictCSV(text, "\t", doubleQuote) || joinsRegularRows() {
		f.note("quotes are read as text, because they do not enclose cells as in CSV")
		return plain
	}

	f.note("the quotes around cells are removed, as pandas and Excel write them")
	return quoted
}

// splitRows splits each line that is not blank at every delimiter. It stops splitting a line that has too many cells.
func splitRows(text text, delimiter string) rowSource {
	return lineRows(text, func(line string) []string {
		cells := strings.SplitN(line, delimiter, min(strings.Count(line, delimiter), maxColumns)+1)
		if len(cells) == 1 && isBlank(line) {
			return nil
		}
		return cells
	})
}

// quotedRows reads CSV whose delimiter and quote are single characters, and skips blank lines. It treats misplaced quotes as text, and
// has no limits, so use checkQuotes first.
func quotedRows(text text, delimiter, quote string) rowSource {
	swap := quoteSwapper(quote)

	return func() rowCursor {
		r := newCSVReader(text, delimiter, quote)
		r.LazyQuotes = true

		return func() (row, bool) {
			cells, err := r.Read()
			for err == nil && len(cells) == 1 && cells[0] != "" && isBlank(cells[0]) {
				cells, err = r.Read()
			}
			if err != nil {
				return row{}, false // With LazyQuotes, the only error is the end of the text.
			}

			for i, cell := range cells {
				cells[i] = swap(cell)
			}
			line, _ := r.FieldPos(0)
			return row{line: line, cells: cells}, true
		}
	}
}

// newCSVReader returns a reader whose cells have the quote and the double quote exchanged.
func newCSVReader(text text, delimiter, quote string) *csv.Reader {
	swap := quoteSwapper(quote)

	r := csv.NewReader(text.changed(func(_ int, line string) string { return swap(line) }).reader())
	r.Comma, _ = utf8.DecodeRuneInString(delimiter)
	// Accept any number of cells here. table.check later rejects a row of the wrong width as one bad record, so that
	// the rest of the file can still be read.
	r.FieldsPerRecord = -1
	return r
}

// quoteSwapper returns a function that exchanges the given quote character with the double quote. encoding/csv
// supports only double quotes, so callers swap the text before parsing, and swap each cell back afterwards.
func quoteSwapper(quote string) func(string) string {
	if quote == doubleQuote {
		return func(text string) string { return text }
	}
	return strings.NewReplacer(quote, doubleQuote, doubleQuote, quote).Replace
}
