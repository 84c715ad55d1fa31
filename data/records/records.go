// Package records reads the records of data files, without interpreting their fields. It supports CSV, TSV, Excel,
// JSON, JSON Lines, Parquet, CoNLL, plain text, and trees with a directory of texts for each class. Files may be
// compressed, and may be local or on the Hugging Face Hub.
//
// The text of a table is read into memory. Options that the recipe does not set are detected from the contents: the
// encoding, the delimiter, the quoting and the header. File.Notes reports these decisions.
//
// A bad record gives an *Error with its file and line, and reading can continue. Any other error ends the reading.
package records

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"

	"carillon/internal/hub"
	"carillon/job"
)

// maxRecord is the maximum size of a JSON record or a line of plain text, in bytes. Only tests change it.
var maxRecord = 256 << 20

// bufferSize is how many bytes of a file are read at once, and looked at to find its delimiter.
const bufferSize = 1 << 16

// Record is one entry of a data file, such as a row of a table or a JSON object.
type Record struct {
	Fields    map[string]any // nil, bool, string, json.Number, []any, ordered.Object; []byte for Parquet's binary values
	Columns   []string       // the field names, in the order of the file; nil for plain text
	File      *File          // nil if the record was not read from a file
	From      string         // the position, for errors: "data.jsonl:48213", "data.parquet, row 7"
	Continued bool           // plain text only: the next record continues this text

	// Answers are the acceptable answers to a question in SQuAD's format, of which the field AnswerField has the first. An
	// unanswerable question has one empty answer. Answers is nil for other formats.
	Answers []string

	// AllFields is set for formats with a fixed schema, such as Parquet, where all objects in a column have the same
	// keys. An object that originally lacked a key has a null there, so such a null may mean "absent".
	AllFields bool
}

// Error reports a single bad record. Reading can continue after it. The recipe's on_bad_row decides whether the
// caller skips the record or fails.
type Error struct {
	From string // file and line
	Err  error
}

// Errorf returns an *Error.
func Errorf(from, format string, args ...any) error {
	return &Error{From: from, Err: fmt.Errorf(format, args...)}
}

func (e *Error) Error() string { return e.From + ": " + e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

// rowReader reads one file. next returns io.EOF after the last record, and a *Error
// for a single bad record. After any other error, nothing more can be read.
type rowReader interface {
	next() (Record, error)
}

// Read yields the records of all files of a dataset, in order. It continues after a
// *Error, and stops after any other error.
func Read(ctx context.Context, client hub.Client, d job.Dataset) iter.Seq2[Record, error] {
	return readDataset(ctx, client, d, textChunks)
}

// ReadLines is like Read, but yields each line of a plain text as a record, without surrounding white space.
func ReadLines(ctx context.Context, client hub.Client, d job.Dataset) iter.Seq2[Record, error] {
	return readDataset(ctx, client, d, textLines)
}

func readDataset(ctx context.Context, client hub.Client, d job.Dataset, unit textUnit) iter.Seq2[Record, error] {
	return func(yield func(Record, error) bool) {
		files, err := findFiles(ctx, client, d)
		if err != nil {
			yield(Record{}, err)
			return
		}

		for _, f := range files {
			if !readFileRows(ctx, f, d, unit, yield) {
				return
			}
		}
	}
}

// readFileRows yields the records of one file. It returns false if the reading must stop.
func readFileRows(ctx context.Context, f dataFile, d job.Dataset, unit textUnit, yield func(Record, error) bool) bool {
	fail := func(err error) bool {
		yield(Record{}, err)
		return false
	}

	if f.classes != nil {
		return yieldRows(ctx, f.classes, yield)
	}

	in, err := f.open()
	if err != nil {
		return fail(err)
	}
	defer in.Close()

	reader, closer, err := newRowReader(f.name, in, d, unit)
	if err != nil {
		return fail(err)
	}
	defer closer.Close()

	return yieldRows(ctx, reader, yield)
}

// yieldRows yields the records of a reader. It returns false if the reading must stop.
func yieldRows(ctx context.Context, reader rowReader, yield func(Record, error) bool) bool {
	for {
		r, err := reader.next()
		if ctx.Err() != nil {
			err = ctx.Err()
		}
		if err == io.EOF {
			return true
		}

		_, isBadRecord := errors.AsType[*Error](err)
		if err != nil && !isBadRecord {
			yield(Record{}, err)
			return false
		}

		if !yield(r, err) {
			return false
		}
	}
}

// newRowReader returns the reader for the file's format. Closing the io.Closer frees the
// decompressor, but does not close the input.
func newRowReader(name string, in io.Reader, d job.Dataset, unit textUnit) (rowReader, io.Closer, error) {
	format, err := formatOf(name, d.DsType)
	if err != nil {
		return nil, nil, err
	}
	if err := checkKeys(name, format.name, format.keys, d); err != nil {
		return nil, nil, err
	}

	f := &File{Name: name, textUnit: unit}
	reader, closer, err := format.open(f, in, d)
	return &unnester{rowReader: fileReader{rowReader: reader, file: f}}, closer, err
}

// fileReader gives each record its File.
type fileReader struct {
	rowReader
	file *File
}

func (f fileReader) next() (Record, error) {
	r, err := f.rowReader.next()
	r.File = f.file
	return r, err
}

// textOpener opens a file of a text-based format. r is already decompressed and converted to UTF-8.
type textOpener func(f *File, r *bufio.Reader, d job.Dataset) (rowReader, error)

// opensText returns an opener that decompresses a file, converts it to UTF-8 and passes it to newReader.
func opensText(newReader textOpener, detect detection) opener {
	return func(f *File, in io.Reader, d job.Dataset) (rowReader, io.Closer, error) {
		decompressed, err := decompress(f.Name, in)
		if err != nil {
			return nil, nil, err
		}

		cleanup := closers{decompressed.Close}
		r, err := toUTF8(f, bufio.NewReaderSize(decompressed, bufferSize), d.Encoding, detect, &cleanup)
		if err != nil {
			return nil, nil, errors.Join(err, cleanup.Close())
		}

		reader, err := newReader(f, r, d)
		if err != nil {
			return nil, nil, errors.Join(err, cleanup.Close())
		}
		return reader, cleanup, nil
	}
}

// closers combines several cleanup functions into one io.Closer.
type closers []func() error

// Close implements io.Closer.
func (all closers) Close() (err error) {
	for _, c := range all {
		err = errors.Join(err, c())
	}
	return err
}

// Names returns the names of the fields: in the order of the file, or else sorted.
func (r Record) Names() []string {
	if r.Columns != nil {
		return r.Columns
	}
	return slices.Sorted(maps.Keys(r.Fields))
}
