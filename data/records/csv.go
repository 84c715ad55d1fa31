package records

import (
	"bufio"
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"carillon/job"
)

// row is a line of a table, or several lines if a cell has line breaks.
type row struct {
	line  int // the first, from 1
	cells []string
}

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
	var rows []row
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
func csvRows(f *File, text, delimiter, quote string) ([]row, error) {
	if quote == "" {
		if quote = detectQuote(text, delimiter); quote != doubleQuote {
			f.note("the quotes around cells are %s (quotechar sets another character, or none)", quote)
		}
	}
	rows, errs := quotedRows(text, delimiter, quote, false)
	if i := slices.IndexFunc(errs, func(err error) bool { return !errors.Is(err, csv.ErrBareQuote) }); i >= 0 {
		err := explainCSV(f.Name, delimiter, errs[i])
		if fitOf(splitRows(text, delimiter)) == 1 {
			err = fmt.Errorf("%w; if all quotes are text, set quotechar: %s", err, job.NoQuotes)
			return nil, job.FixableInDataset(err, "quotechar", job.NoQuotes)
		}
		return nil, err
	}
	if len(errs) > 0 {
		f.note("quotes inside cells that are not in quotes are read as text, in %s", plural(len(errs), "record"))
		rows, _ = quotedRows(text, delimiter, quote, true) // a lazy reader has no errors
	}
	return rows, nil
}

// tsvRows reads tab-separated values. As IANA has registered them, quotes are text, but pandas and Excel quote cells
// as in CSV. A file is of the second kind if all its quotes fit, unless they would join the cells of a regular table.
func tsvRows(f *File, text string) []row {
	plain := splitRows(text, "\t")
	if !strings.HasPrefix(text, `"`) && !strings.Contains(text, "\t\"") && !strings.Contains(text, "\n\"") {
		return plain
	}
	quoted, errs := quotedRows(text, "\t", doubleQuote, false)
	joins := !slices.EqualFunc(plain, quoted, func(a, b row) bool { return len(a.cells) == len(b.cells) })
	if len(errs) > 0 || joins && countAsWide(plain) == len(plain) {
		f.note("quotes are read as text, because they do not enclose cells as in CSV")
		return plain
	}
	f.note("the quotes around cells are removed, as pandas and Excel write them")
	return quoted
}

// splitRows splits each line that is not empty at every delimiter.
func splitRows(text, delimiter string) (rows []row) {
	n := 0
	for line := range strings.SplitSeq(text, "\n") {
		n++
		if line != "" {
			rows = append(rows, row{n, strings.Split(line, delimiter)})
		}
	}
	return rows
}

// quotedRows returns the rows that are CSV with a delimiter and a quote of one character, and an error for each of the others.
func quotedRows(text, delimiter, quote string, lazy bool) (rows []row, errs []error) {
	swap := func(s string) string { return s }
	if quote != doubleQuote { // encoding/csv knows no other
		swap = strings.NewReplacer(quote, doubleQuote, doubleQuote, quote).Replace
	}
	r := csv.NewReader(strings.NewReader(swap(text)))
	r.Comma, _ = utf8.DecodeRuneInString(delimiter)
	r.FieldsPerRecord, r.LazyQuotes = -1, lazy // table.next checks the length, so that only this record is bad
	for {
		cells, err := r.Read()
		switch _, inRecord := errors.AsType[*csv.ParseError](err); {
		case err == io.EOF:
			return rows, errs
		case inRecord:
			errs = append(errs, err)
		case err != nil:
			return rows, append(errs, err)
		default:
			for i, cell := range cells {
				cells[i] = swap(cell)
			}
			line, _ := r.FieldPos(0)
			rows = append(rows, row{line, cells})
		}
	}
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
