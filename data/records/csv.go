package records

import (
	"bufio"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"carillon/job"
)

// csvReader reads comma-separated values (RFC 4180).
type csvReader struct {
	table
	r     *csv.Reader
	limit *recordLimiter
	last  int // last line of the last record
}

func newCSV(name string, in *bufio.Reader, d job.Dataset) (rowReader, error) {
	limit := &recordLimiter{r: in}
	c := &csvReader{r: csv.NewReader(limit), limit: limit}
	c.r.FieldsPerRecord = -1 // table.row checks the length, so that only this record is bad
	c.r.ReuseRecord = true
	c.name = name
	header := d.Columns
	if len(header) == 0 {
		cells, from, err := c.cells()
		if err != nil {
			return nil, headerError(name, err)
		}
		if len(cells) == 1 && strings.ContainsAny(cells[0], ";\t|") {
			return nil, fmt.Errorf("%s: only one column, %q: want commas between columns, or ds_type: tsv for tabs", from, cells[0])
		}
		header = append([]string(nil), cells...)
	}
	var err error
	c.table, err = newTable(name, header)
	return c, err
}

func (c *csvReader) next() (Record, error) {
	cells, from, err := c.cells()
	if err != nil {
		return Record{}, err
	}
	return c.row(from, cells)
}

// cells returns the next record's cells. They are valid until the next call.
func (c *csvReader) cells() (cells []string, from string, err error) {
	c.limit.n = 0
	cells, err = c.r.Read()
	switch {
	case err == errTooLong:
		return nil, "", fmt.Errorf("%s:%d: the record after this line is longer than %d MiB, the limit", c.name, c.last, maxRecord>>20)
	case err != nil:
		return nil, "", c.explain(err)
	}
	line, _ := c.r.FieldPos(0)
	c.last, _ = c.r.FieldPos(len(cells) - 1)
	from = fmt.Sprintf("%s:%d", c.name, line)
	for i, cell := range cells {
		if !utf8.ValidString(cell) {
			at, _ := c.r.FieldPos(i)
			return nil, "", Errorf(from, "not UTF-8 in column %d, on line %d: want UTF-8", i+1, at)
		}
	}
	return cells, from, nil
}

// explain says where a file is not CSV. Reading must stop there, because a misplaced
// quote may have joined or cut the records after it.
func (c *csvReader) explain(err error) error {
	var p *csv.ParseError
	switch {
	case !errors.As(err, &p):
		return err
	case errors.Is(err, csv.ErrQuote) && p.StartLine != p.Line:
		return fmt.Errorf("%s:%d: an unclosed or misplaced quote in the record that starts on line %d, at column %d", c.name, p.Line, p.StartLine, p.Column)
	}
	return fmt.Errorf("%s:%d: a stray quote at column %d: want the whole cell in quotes, and quotes inside it doubled; or ds_type: tsv", c.name, p.Line, p.Column)
}

// errTooLong is the error of a record that exceeds maxRecord.
var errTooLong = errors.New("record too long")

// recordLimiter returns errTooLong when more than maxRecord bytes have been read since n
// was last 0.
type recordLimiter struct {
	r io.Reader
	n int
}

func (l *recordLimiter) Read(p []byte) (int, error) {
	if l.n > maxRecord {
		return 0, errTooLong
	}
	n, err := l.r.Read(p)
	l.n += n
	return n, err
}
