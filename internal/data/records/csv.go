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

func newCSV(f *File, r *bufio.Reader, d job.Dataset) (rowReader, error) {
	text, err := readText(r)
	if err != nil {
		return nil, err
	}
	if first, rest, _ := strings.Cut(text, "\n"); len(first) == len("sep=;") && strings.HasPrefix(first, "sep=") { // for Excel
		text = "\n" + rest
		d.Delimiter = cmp.Or(d.Delimiter, first[len("sep="):])
	}
	if d.Delimiter == "" {
		d.Delimiter = csvDelimiter(text)
		if d.Delimiter != "," {
			f.note("the columns are separated by %s", delimiterName(d.Delimiter))
		}
	}
	return newDelimited(f, text, d)
}

func newTSV(f *File, r *bufio.Reader, d job.Dataset) (rowReader, error) {
	text, err := readText(r)
	if err != nil {
		return nil, err
	}
	d.Delimiter = cmp.Or(d.Delimiter, "\t")
	return newDelimited(f, text, d)
}

// readText returns the rest of a file, with \n at the ends of its lines.
func readText(r *bufio.Reader) (string, error) {
	var b strings.Builder
	_, err := r.WriteTo(&b)
	return withNewlines(b.String()), err
}

func withNewlines(text string) string {
	if !strings.Contains(text, "\n") { // Excel's "CSV (Macintosh)"
		return strings.ReplaceAll(text, "\r", "\n")
	}
	return strings.ReplaceAll(text, "\r\n", "\n")
}

// newDelimited returns the table in a text whose cells are separated by d.Delimiter.
func newDelimited(f *File, text string, d job.Dataset) (*table, error) {
	var rows rowSource
	var err error
	switch {
	case d.QuoteChar == job.NoQuotes, d.QuoteChar == "" && utf8.RuneCountInString(d.Delimiter) > 1:
		rows = splitRows(text, d.Delimiter)
	case utf8.RuneCountInString(d.Delimiter) > 1 || d.QuoteChar == d.Delimiter:
		err = fmt.Errorf("%s: quotechar %q with the delimiter %q: expected a delimiter of one other character",
			f.Name, d.QuoteChar, d.Delimiter)
	case d.QuoteChar == "" && d.Delimiter == "\t":
		rows = tsvRows(f, text)
	default:
		rows, err = csvRows(f, text, d.Delimiter, d.QuoteChar)
	}
	if err != nil {
		return nil, err
	}
	return newTable(f, rows, d)
}

// csvRows reads RFC 4180. Like pandas, it also takes quotes inside a cell that does not start with one. quote may be "".
func csvRows(f *File, text, delimiter, quote string) (rowSource, error) {
	if quote == "" {
		if quote = detectQuote(text, delimiter); quote != doubleQuote {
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

// tsvRows reads tab-separated values. As IANA has registered them, quotes are text, but pandas and Excel quote cells
// as in CSV. A file is of the second kind if all its quotes fit, unless they would join the cells of a regular table.
func tsvRows(f *File, text string) rowSource {
	plain := splitRows(text, "\t")
	if !strings.HasPrefix(text, `"`) && !strings.Contains(text, "\t\"") && !strings.Contains(text, "\n\"") {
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
func splitRows(text, delimiter string) rowSource {
	return lineRows(text, func(line string) []string {
		if line == "" {
			return nil
		}
		return strings.Split(line, delimiter)
	})
}

// quotedRows reads CSV with a delimiter and a quote of one character. It takes misplaced quotes as text; checkQuotes finds them.
func quotedRows(text, delimiter, quote string) rowSource {
	swap := quoteSwapper(quote)
	text = swap(text)

	return func() rowCursor {
		r := newCSVReader(text, delimiter)
		r.LazyQuotes = true

		return func() (row, bool) {
			cells, err := r.Read()
			if err != nil { // the end, or an invalid delimiter, which checkQuotes reports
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

// checkQuotes counts the records with a quote inside a cell that does not start with one. Any other violation of RFC 4180 is an error.
func checkQuotes(text, delimiter, quote string) (bareQuotes int, err error) {
	r := newCSVReader(quoteSwapper(quote)(text), delimiter)
	r.ReuseRecord = true

	for {
		switch _, err := r.Read(); {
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
func isStrictCSV(text, delimiter, quote string) bool {
	bareQuotes, err := checkQuotes(text, delimiter, quote)
	return err == nil && bareQuotes == 0
}

func newCSVReader(text, delimiter string) *csv.Reader {
	r := csv.NewReader(strings.NewReader(text))
	r.Comma, _ = utf8.DecodeRuneInString(delimiter)
	r.FieldsPerRecord = -1 // table.next checks the length, so that only this record is bad
	return r
}

// quoteSwapper returns a function that exchanges a quote with the double quote, the only one that encoding/csv knows.
func quoteSwapper(quote string) func(string) string {
	if quote == doubleQuote {
		return func(text string) string { return text }
	}
	return strings.NewReplacer(quote, doubleQuote, doubleQuote, quote).Replace
}

// explainCSV says where a file is not CSV. Nothing of it can be used, because a misplaced quote may have joined or
// cut the records after it.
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
