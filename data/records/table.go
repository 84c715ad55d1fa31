package records

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"
)

// table turns the cells of a CSV or TSV file into records.
type table struct {
	name    string
	columns []string
}

// newTable checks the column names, which are from the recipe or the header line.
func newTable(name string, columns []string) (table, error) {
	for i, c := range columns {
		if firstIndex := slices.Index(columns, c); firstIndex < i {
			return table{}, fmt.Errorf("%s:1: columns %d and %d are both named %q: want different names", name, firstIndex+1, i+1, c)
		}
	}
	return table{name, columns}, nil
}

// row makes a record of the cells of one row.
func (t table) row(from string, cells []string) (Record, error) {
	if len(cells) != len(t.columns) {
		return Record{}, Errorf(from, "%s, want %d (%s)", english.Plural(len(cells), "cell", ""), len(t.columns), strings.Join(t.columns, ", "))
	}
	if len(cells) > 1 && slices.Equal(cells, t.columns) {
		return Record{}, Errorf(from, "the column names again; want a record (set columns only for files without a header line)")
	}
	fields := make(map[string]any, len(cells))
	for i, c := range cells {
		fields[t.columns[i]] = c
	}
	return Record{Fields: fields, Columns: t.columns, From: from}, nil
}

// headerError turns an error in the header line into one that ends the reading.
func headerError(name string, err error) error {
	var rowErr *Error
	if errors.As(err, &rowErr) {
		return fmt.Errorf("%s: header line: %w", rowErr.From, rowErr.Err)
	}
	return emptyAtEOF(name, err)
}
