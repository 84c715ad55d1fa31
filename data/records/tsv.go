package records

import (
	"bufio"
	"strings"

	"carillon/job"
)

// tsvReader reads tab-separated values as registered with IANA: a tab always ends a cell,
// a line break ends a record, and quotes are plain text.
type tsvReader struct {
	table
	lines lineReader
}

func newTSV(name string, r *bufio.Reader, d job.Dataset) (rowReader, error) {
	t := &tsvReader{lines: lineReader{name: name, r: r}}
	columns := d.Columns
	if len(columns) == 0 {
		cells, err := t.cells()
		if err != nil {
			return nil, headerError(name, err)
		}
		columns = cells
	}
	var err error
	t.table, err = newTable(name, columns)
	return t, err
}

func (t *tsvReader) next() (Record, error) {
	cells, err := t.cells()
	if err != nil {
		return Record{}, err
	}
	return t.row(t.lines.from(), cells)
}

// cells returns the cells of the next line that is not empty.
func (t *tsvReader) cells() ([]string, error) {
	for {
		line, err := t.lines.next()
		if err != nil {
			return nil, err
		}
		if len(line) > 0 {
			return strings.Split(string(line), "\t"), nil
		}
	}
}
