package records

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"unicode/utf8"

	"carillon/job"
)

// pandasIndex is the column in which pandas stores an index without a name.
const pandasIndex = "__index_level_0__"

// maxBatch limits the bytes by which the parts of a Parquet or Arrow file that are in memory together may exceed the whole file. Only
// tests change it.
var maxBatch int64 = 2 << 30

// columnarRows are the rows of a Parquet or Arrow file. The libraries of both formats panic on some broken files, so its methods may
// panic too, and report a broken file or an exceeded limit in the same way.
type columnarRows interface {
	// advance moves to the next row, without decoding it. It returns io.EOF after the last.
	advance() error
	// decode sets the values of the current row, one for each column.
	decode(row *rowBuilder, values []any)
	// close frees the buffers.
	close()
}

// columnarTable is an open Parquet or Arrow file.
type columnarTable struct {
	rows     columnarRows
	columns  []string
	features feature
}

// columnarReader turns the rows of a Parquet or Arrow file into records.
type columnarReader struct {
	columnarTable
	file   *File
	format string // "Parquet" or "Arrow"
	isFlat bool   // each row is one record

	row     rowBuilder
	values  []any
	n       int   // number of returned rows
	decoded int64 // their size in bytes, including that of bad rows and of the white space in JSON, which no record shows
}

// opensColumnar returns an opener that passes a file to openTable. It also accepts a file that is compressed as a whole, such as
// data.parquet.gz.
func opensColumnar(format string, openTable func(*File, *io.SectionReader) (columnarTable, error)) opener {
	return func(f *File, in *io.SectionReader, _ job.Dataset) (rowReader, io.Closer, error) {
		in, decompressed, err := decompressWhole(f.Name, in, f.budget)
		if err != nil {
			return nil, nil, err
		}

		r := &columnarReader{file: f, format: format}
		if err := r.open(in, openTable); err != nil {
			return nil, nil, errors.Join(fmt.Errorf("%s: %w", f.Name, err), decompressed.Close())
		}

		closeRows := func() error {
			r.rows.close()
			return nil
		}
		return r, closers{closeRows, decompressed.Close}, nil
	}
}

func (r *columnarReader) open(in *io.SectionReader, openTable func(*File, *io.SectionReader) (columnarTable, error)) (err error) {
	defer r.catch(&err)

	if in.Size() == 0 {
		return errors.New("empty")
	}
	if r.columnarTable, err = openTable(r.file, in); err != nil {
		return err
	}
	if err := checkColumns(len(r.columns)); err != nil {
		return err
	}

	r.file.Classes = map[string][]string{}
	seen := map[string]bool{}
	for _, name := range r.columns {
		if seen[name] {
			return fmt.Errorf("the column %q appears twice: expected different names", name)
		}
		seen[name] = true
	}

	if i := slices.Index(r.columns, pandasIndex); i >= 0 {
		r.columns[i] = r.file.nameIndex(r.columns)
	}
	for _, name := range r.columns {
		if names := r.features.fields[name].classNames(); len(names) > 0 {
			r.file.Classes[name] = names
			r.file.note("the numbers in %q are replaced by the file's names for them, %d in all: 0 is %q", name, len(names), names[0])
		}
	}

	r.isFlat = !slices.ContainsFunc(r.columns, startsNesting)
	r.values = make([]any, len(r.columns))
	return nil
}

// catch turns a panic into an error.
func (r *columnarReader) catch(err *error) {
	p := recover()
	if p == nil {
		return
	}

	if cause, ok := p.(error); ok {
		*err = brokenError(r.format, cause)
		return
	}
	*err = brokenError(r.format, fmt.Errorf("%v", p))
}

// brokenError says that a file of a format is broken, unless the cause is a limit.
func brokenError(format string, cause error) error {
	_, isOverBudget := errors.AsType[*job.Fixable](cause)
	if isOverBudget || errors.Is(cause, errLimit) {
		return cause
	}
	return fmt.Errorf("broken %s: %w", format, cause)
}

func (r *columnarReader) next() (Record, error) {
	r.n++

	isDecoded, err := r.readRow()
	switch {
	case err == io.EOF:
		return Record{}, err
	case err != nil:
		return Record{}, fmt.Errorf("%s: %w", r.position(), err)
	case !isDecoded:
		return Record{}, nil
	}

	record := Record{Columns: r.columns, From: r.position()}
	if r.row.err != nil {
		return record, &Error{From: record.From, Err: r.row.err}
	}

	record.Fields = make(map[string]any, len(r.columns))
	for i, name := range r.columns {
		record.Fields[name] = r.values[i]
	}
	for name, names := range r.file.Classes {
		record.Fields[name] = withClassNames(record.Fields[name], names)
	}
	return record, nil
}

func (r *columnarReader) position() string { return r.file.Name + ", row " + strconv.Itoa(r.n) }

// readRow moves to the next row, and decodes it into r.values if it is wanted.
func (r *columnarReader) readRow() (isDecoded bool, err error) {
	defer r.catch(&err)

	if err := r.rows.advance(); err != nil {
		return false, err
	}
	if r.isFlat && !r.file.isWanted() {
		return false, nil
	}

	r.row = rowBuilder{}
	r.rows.decode(&r.row, r.values)

	r.decoded += r.row.bytes
	if r.decoded > r.file.budget.limit() {
		return false, r.file.budget.exceeded()
	}
	return true, nil
}

// checkBatch returns an error if n bytes of a file must not be in memory together.
func checkBatch(n, fileSize int64) error {
	if n-fileSize > maxBatch {
		return fmt.Errorf("a batch of rows expands by more than %d MiB, %w: write the file with fewer rows in each", maxBatch>>20, errLimit)
	}
	return nil
}

// checkFieldName returns an error if the name of a column, or of a field in one, is not text.
func checkFieldName(name string) error {
	if !utf8.ValidString(name) {
		return fmt.Errorf("the name of the column %q is not UTF-8", name)
	}
	return nil
}
