// Package records reads the records of data files: CSV, TSV, JSON, JSON lines, Parquet and text, also compressed, on this
// machine or on the Hugging Face Hub. It does not know what their fields mean.
//
// A bad record is an *Error with its file and line, and the reading can go on. Any other error ends it.
package records

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"

	"carillon/hub"
	"carillon/job"
)

// maxRecord is the maximum size of a record in its file, in bytes. It limits the memory
// that a broken file can take. Only tests change it.
var maxRecord = 256 << 20

// Record is a record of a file.
type Record struct {
	Fields    map[string]any // nil, bool, string, json.Number, []any, jinja.Dict; []byte for Parquet's binary values
	Columns   []string       // tables only: the field names, in order
	From      string         // for errors: "data.jsonl:48213", "data.parquet, row 7"
	Continued bool           // plain text only: the next row continues this one
	AllFields bool           // objects have null for the fields that others in their column have
}

// Error is the error of a single bad record: the records after it can still be read.
// on_bad_row says whether to continue.
type Error struct {
	From string // file and line
	Err  error
}

// Errorf returns a rowError.
func Errorf(from, format string, args ...any) error {
	return &Error{from, fmt.Errorf(format, args...)}
}

func (e *Error) Error() string { return e.From + ": " + e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

// rowReader reads one file. next returns io.EOF after the last record, and a *rowError
// for a single bad record. After any other error, nothing more can be read.
type rowReader interface {
	next() (Record, error)
}

// Read yields the records of all files of a data set, in order. It continues after a
// *rowError, and stops after any other error.
func Read(ctx context.Context, client hub.Client, d job.Dataset) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		files, err := findFiles(ctx, client, d)
		if err != nil {
			yield(Record{}, err)
			return
		}
		for _, f := range files {
			if !readFileRows(ctx, f, d, yield) {
				return
			}
		}
	}
}

// readFileRows yields the records of one file. It returns false if the reading must stop.
func readFileRows(ctx context.Context, f dataFile, d job.Dataset, yield func(Record, error) bool) bool {
	fail := func(err error) bool {
		yield(Record{}, err)
		return false
	}
	in, err := f.open()
	if err != nil {
		return fail(err)
	}
	defer in.Close()
	reader, closer, err := newRowReader(f.name, in, d)
	if err != nil {
		return fail(err)
	}
	defer closer.Close()
	for {
		if err := ctx.Err(); err != nil {
			return fail(err)
		}
		r, err := reader.next()
		var rowErr *Error
		switch {
		case err == io.EOF:
			return true
		case err != nil && !errors.As(err, &rowErr):
			return fail(err)
		case !yield(r, err):
			return false
		}
	}
}

// newRowReader returns the reader for the file's format. Closing the io.Closer frees the
// decompressor, but does not close in.
func newRowReader(name string, in io.Reader, d job.Dataset) (rowReader, io.Closer, error) {
	format, err := formatOf(name, d.DsType)
	if err != nil {
		return nil, nil, err
	}
	if len(d.Columns) > 0 && !format.columns {
		return nil, nil, fmt.Errorf("%s: columns: want a csv or tsv file, but this is %s", name, format.name)
	}
	return format.open(name, in, d)
}

// opensText returns the function that opens a format of text, which may be compressed.
func opensText(newReader func(name string, r *bufio.Reader, d job.Dataset) (rowReader, error)) func(string, io.Reader, job.Dataset) (rowReader, io.Closer, error) {
	return func(name string, in io.Reader, d job.Dataset) (rowReader, io.Closer, error) {
		decompressed, err := decompress(name, in)
		if err != nil {
			return nil, nil, err
		}
		r := bufio.NewReaderSize(decompressed, 1<<16)
		if err := skipByteOrderMark(name, r); err != nil {
			return nil, nil, errors.Join(err, decompressed.Close())
		}
		reader, err := newReader(name, r, d)
		if err != nil {
			return nil, nil, errors.Join(err, decompressed.Close())
		}
		return reader, decompressed, nil
	}
}

// skipByteOrderMark skips the byte order mark of UTF-8. It returns an error if the file
// is empty or its first bytes are not UTF-8.
func skipByteOrderMark(name string, r *bufio.Reader) error {
	start, err := r.Peek(3)
	switch {
	case len(start) == 0 && err == io.EOF:
		return fmt.Errorf("%s: empty", name)
	case err != nil && err != io.EOF:
		return err
	case bytes.HasPrefix(start, []byte{0xFF, 0xFE}), bytes.HasPrefix(start, []byte{0xFE, 0xFF}):
		return fmt.Errorf("%s:1: UTF-16: want UTF-8", name)
	case len(start) >= 2 && (start[0] == 0 || start[1] == 0):
		return fmt.Errorf("%s:1: a zero byte (UTF-16, or not text): want UTF-8", name)
	case startsWith(r, "PAR1\x15"):
		return fmt.Errorf("%s:1: a Parquet file: want a name that ends in .parquet, or ds_type: parquet", name)
	case string(start) == "\xEF\xBB\xBF":
		_, err := r.Discard(3)
		return err
	}
	return nil
}

func startsWith(r *bufio.Reader, text string) bool {
	start, _ := r.Peek(len(text))
	return string(start) == text
}

// Names returns the names of the fields: in the order of a table's columns, or else sorted.
func (r Record) Names() []string {
	if r.Columns != nil {
		return r.Columns
	}
	return slices.Sorted(maps.Keys(r.Fields))
}
