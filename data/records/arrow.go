package records

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// Arrow has two layouts. A stream, which Hugging Face's datasets write, is a sequence of messages: a schema, and then dictionaries and
// batches of rows. A file, also called Feather, has the same messages between two magic words, and an index at its end.
const (
	arrowFileMagic   = "ARROW1"
	arrowMessageMark = "\xFF\xFF\xFF\xFF" // the start of each message
	oldFeatherMagic  = "FEA1"
)

// arrowBatches is the library's reader of either layout.
type arrowBatches interface {
	Schema() *arrow.Schema
	// Read returns the next batch, which is valid until the next call, or io.EOF.
	Read() (arrow.RecordBatch, error)
}

// arrowRows reads an Arrow file, one batch after the other. A wrong offset shows when its value is read, because the library's
// ValidateRecord rejects every column of the type null.
type arrowRows struct {
	batches   arrowBatches
	allocator *arrowAllocator
	features  feature

	columns []arrowColumn // of the current batch
	length  int           // its number of rows
	next    int           // the index of the row after the current one
}

// openArrow opens an Arrow stream or file.
func openArrow(file *File, in *io.SectionReader) (columnarTable, error) {
	var buffer [len(arrowFileMagic)]byte
	n, err := in.ReadAt(buffer[:], 0)
	if notEOF(err) != nil {
		return columnarTable{}, err
	}

	a := &arrowRows{allocator: &arrowAllocator{budget: file.budget, fileSize: in.Size()}}

	// No part is larger than the file, as the checker has seen.
	options := []ipc.Option{ipc.WithAllocator(a.allocator), ipc.WithBodySizeLimit(in.Size())}

	switch start := string(buffer[:n]); {
	case start == arrowFileMagic:
		if err := newArrowChecker(in).file(); err != nil {
			return columnarTable{}, err
		}
		a.batches, err = ipc.NewFileReader(in, options...)
	case strings.HasPrefix(start, arrowMessageMark):
		if err := newArrowChecker(in).stream(); err != nil {
			return columnarTable{}, err
		}
		a.batches, err = ipc.NewReader(bufio.NewReaderSize(in, bufferSize), options...)
	case strings.HasPrefix(start, oldFeatherMagic):
		return columnarTable{}, errors.New("version 1 of Feather is not supported: write the file again with a current version of pyarrow")
	default:
		return columnarTable{}, fmt.Errorf("not an Arrow file: it starts with % x, expected %s or % x",
			start, arrowFileMagic, arrowMessageMark)
	}
	if err != nil {
		return columnarTable{}, a.explain(err)
	}

	schema := a.batches.Schema()
	described, _ := schema.Metadata().GetValue(featuresKey)
	a.features = parseFeatures(described).withArrowFields(schema.Fields())

	table := columnarTable{rows: a, features: a.features}
	for _, field := range schema.Fields() {
		if err := checkArrowField(field); err != nil {
			return columnarTable{}, err
		}
		table.columns = append(table.columns, field.Name)
	}
	return table, nil
}

// explain returns the error for one of the library, which does not keep the allocator's in its chain.
func (a *arrowRows) explain(err error) error {
	if a.allocator.err != nil {
		return a.allocator.err
	}
	return brokenError("Arrow", err)
}

func (a *arrowRows) advance() error {
	for a.next == a.length {
		a.columns = nil // The last batch must not stay in memory beside the next.

		batch, err := a.batches.Read()
		if err == io.EOF {
			return err
		}
		if err != nil {
			return a.explain(err)
		}

		a.length = int(batch.NumRows())
		a.next = 0
		for i, values := range batch.Columns() {
			if values.Len() != a.length {
				return a.explain(errColumnsDiffer)
			}

			field := batch.Schema().Field(i)
			a.columns = append(a.columns, arrowColumnOf(values, field, field.Name, a.features.fields[field.Name]))
		}
	}

	a.next++
	return nil
}

func (a *arrowRows) decode(row *rowBuilder, values []any) {
	row.addValues(int64(len(a.columns)))
	for i, column := range a.columns {
		values[i] = column(row, a.next-1)
	}
}

// close does nothing, because all buffers are Go's.
func (a *arrowRows) close() {}

// arrowAllocator gives the library its buffers, within the limits. A compressed buffer may declare any size. The library's interface
// has no errors, so the allocator panics, and the library recovers.
type arrowAllocator struct {
	memory.GoAllocator
	budget   *budget
	fileSize int64

	inUse int64 // bytes
	err   error // the limit that has been exceeded
}

// Allocate implements memory.Allocator.
func (a *arrowAllocator) Allocate(size int) []byte {
	if size < 0 {
		panic("a buffer has a negative size")
	}

	n := min(int64(size), a.budget.limit()+1) // The sums must not overflow.
	a.inUse += n
	if a.err = cmp.Or(a.budget.spendDecompressed(n), checkBatch(a.inUse, a.fileSize)); a.err != nil {
		panic(a.err)
	}
	return a.GoAllocator.Allocate(size)
}

// Reallocate implements memory.Allocator.
func (a *arrowAllocator) Reallocate(size int, old []byte) []byte {
	buffer := a.Allocate(size)
	copy(buffer, old)
	a.Free(old)
	return buffer
}

// Free implements memory.Allocator.
func (a *arrowAllocator) Free(buffer []byte) { a.inUse -= int64(len(buffer)) }
