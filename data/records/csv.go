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

	if d.Delimiter == "" {
		d.Delimiter = csvDelimiter(text.start())
		if d.Delimiter != "," {
			f.note("the columns are separated by %s", delimiterName(d.Delimiter))
		}
	}

	return newDelimited(f, text, d)
}

func newTSV(f *File, _ *bufio.Reader, d job.Dataset) (rowReader, error) {
	d.Delimiter = cmp.Or(d.Delimiter, "\t")
	return newDelimited(f, f.text, d)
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
	if quote == "" {
		quote = detectQuote(text, delimiter)
		if quote != doubleQuote {
			f.note("the quotes around cells are %s (quotechar sets another character, or none)", quote)
		}
	}

	bareQuotes, err := checkQuotes(text, delimiter, quote)
	if err != nil {
		err = explainCSV(f.Name, delimiter, err)
		if fitOf(splitRows(text, delimiter)) == 1 {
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
	asWide, all := countAsWide(plain.all)
	joinsRegularRows := asWide == all && !haveSameShape(plain, quoted)
	if joinsRegularRows || !isStrictCSV(text, "\t", doubleQuote) {
		f.note("quotes are read as text, because they do not enclose cells as in CSV")
		return plain
	}

	f.note("the quotes around cells are removed, as pandas and Excel write them")
	return quoted
}

// splitRows splits each line that is not empty at every delimiter.
func splitRows(text text, delimiter string) rowSource {
	return lineRows(text, func(line string) []string {
		if line == "" {
			return nil
		}
		return strings.Split(line, delimiter)
	})
}

// quotedRows reads CSV whose delimiter and quote are single characters. It treats misplaced quotes as text, so use
// checkQuotes to find them.
func quotedRows(text text, delimiter, quote string) rowSource {
	swap := quoteSwapper(quote)

	return func() rowCursor {
		r := newCSVReader(text, delimiter, quote)
		r.LazyQuotes = true

		return func() (row, bool) {
			cells, err := r.Read()
			if err != nil {
				// The text has ended, or the delimiter is invalid, which checkQuotes reports.
				return row{}, false
			}

			for i, cell := range cells {
				cells[i] = swap(cell)
			}
			line, _ := r.FieldPos(0)
			return row{line: line, cells: cells}, true
		}
	}
}

// checkQuotes counts the records with a quote inside an unquoted cell. Any other violation of RFC 4180 is an error.
func checkQuotes(text text, delimiter, quote string) (bareQuotes int, err error) {
	r := newCSVReader(text, delimiter, quote)
	r.ReuseRecord = true

	for {
		_, err := r.Read()
		switch {
		case err == io.EOF:
			return bareQuotes, nil
		case errors.Is(err, csv.ErrBareQuote):
			bareQuotes++
		case err != nil:
			return 0, err
		}
	}
}

// isStrictCSV reports whether all quotes of a text are as RFC 4180 says.
func isStrictCSV(text text, delimiter, quote string) bool {
	bareQuotes, err := checkQuotes(text, delimiter, quote)
	return err == nil && bareQuotes == 0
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

// explainCSV rewords an error of encoding/csv. The result rejects the whole file, because a misplaced quote may
// have joined or cut the records after it.
func explainCSV(name, delimiter string, err error) error {
	var p *csv.ParseError
	switch {
	case !errors.As(err, &p):
		return fmt.Errorf("%s: delimiter %q: expected neither a quote nor a line break", name, delimiter)
	case p.StartLine != p.Line:
		return fmt.Errorf("%s:%d: an unclosed or misplaced quote in the record that starts on line %d, at column %d",
			name, p.Line, p.StartLine, p.Column)
	}
	return fmt.Errorf("%s:%d: a stray quote at column %d: quote the whole cell and double the quotes inside it", name, p.Line, p.Column)
}
