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
	case d.Delimiter == "\t":
		rows = tsvRows(f, text)
	case utf8.RuneCountInString(d.Delimiter) > 1:
		rows = splitRows(text, d.Delimiter)
	default:
		rows, err = csvRows(f, text, d.Delimiter)
	}
	if err != nil {
		return nil, err
	}
	return newTable(f, rows, d)
}

// csvRows reads RFC 4180. Like pandas, it also takes quotes inside a cell that does not start with one.
func csvRows(f *File, text, delimiter string) ([]row, error) {
	rows, errs := quotedRows(text, delimiter, false)
	if i := slices.IndexFunc(errs, func(err error) bool { return !errors.Is(err, csv.ErrBareQuote) }); i >= 0 {
		return nil, explainCSV(f.Name, delimiter, errs[i])
	}
	if len(errs) > 0 {
		f.note("quotes inside cells that are not in quotes are read as text, in %s", plural(len(errs), "record"))
		rows, _ = quotedRows(text, delimiter, true) // a lazy reader has no errors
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
	quoted, errs := quotedRows(text, "\t", false)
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

// quotedRows returns the rows that are CSV with a delimiter of one character, and an error for each of the others.
func quotedRows(text, delimiter string, lazy bool) (rows []row, errs []error) {
	r := csv.NewReader(strings.NewReader(text))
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
	return fmt.Errorf(
		"%s:%d: a stray quote at column %d: quote the whole cell and double the quotes inside it, or set ds_type: tsv",
		name, p.Line, p.Column)
}
