package records

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/parquet-go/parquet-go"
)

// parquetRows reads a Parquet file, one row group after the other. It decodes no page of a group until one of its rows is wanted.
type parquetRows struct {
	in      *io.SectionReader
	file    *parquet.File
	budget  *budget
	columns []*parquetNode
	leaves  []*parquetLeaf

	group   int   // index of the current row group; -1 before the first
	isOpen  bool  // whether the leaves read that group
	unread  int64 // its rows after the current one
	pending int64 // its rows up to and including the current one that the leaves have not passed
}

// openParquet opens a Parquet file.
func openParquet(file *File, in *io.SectionReader) (columnarTable, error) {
	if err := checkParquet(in, in.Size()); err != nil {
		return columnarTable{}, err
	}

	f, err := parquet.OpenFile(in, in.Size(), parquet.SkipPageIndex(true), parquet.SkipBloomFilters(true))
	if err != nil {
		return columnarTable{}, brokenError("Parquet", err)
	}

	features, err := parquetFeatures(f)
	if err != nil {
		return columnarTable{}, brokenError("Parquet", err)
	}

	p := &parquetRows{in: in, file: f, budget: file.budget, group: -1}
	table := columnarTable{rows: p, features: features}
	for _, c := range f.Root().Columns() {
		node := nodeOf(c, parquetPlace{feature: features}.member(c.Name()))
		p.columns = append(p.columns, node)
		p.leaves = append(p.leaves, node.leaves...)
		table.columns = append(table.columns, c.Name())
	}
	return table, nil
}

// checkParquet verifies the magic bytes at both ends of the file, and that the file is large enough for its index.
func checkParquet(in io.ReaderAt, size int64) error {
	var start [8]byte
	if _, err := in.ReadAt(start[:4], 0); err != nil && err != io.EOF {
		return err
	}
	if string(start[:4]) == "PARE" {
		return errors.New("encrypted Parquet files are not supported")
	}
	if string(start[:4]) != "PAR1" {
		return fmt.Errorf("not a Parquet file: it starts with % x, expected PAR1", start[:4])
	}

	// The file ends with the length of its index in four bytes, and PAR1.
	var end [8]byte
	if _, err := in.ReadAt(end[:], max(size-8, 0)); err != nil && err != io.EOF {
		return err
	}
	index := int64(binary.LittleEndian.Uint32(end[:]))
	if size < 12 || string(end[4:]) != "PAR1" || index > size-12 {
		return fmt.Errorf("incomplete: the file of %d bytes does not end with an index and PAR1", size)
	}

	return nil
}

// parquetFeatures returns what a file's metadata says about its rows. Arrow's writers store their own schema there, as a message in
// base64.
func parquetFeatures(f *parquet.File) (feature, error) {
	const schemaKey = "ARROW:schema"

	described, _ := f.Lookup(featuresKey)
	encoded, _ := f.Lookup(schemaKey)
	if encoded == "" {
		return parseFeatures(described), nil
	}

	message, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil {
		return feature{}, fmt.Errorf("%s: %w", schemaKey, err)
	}

	in := io.NewSectionReader(bytes.NewReader(message), 0, int64(len(message)))
	if _, _, err := newArrowChecker(in).message(0); err != nil {
		return feature{}, fmt.Errorf("%s: %w", schemaKey, err)
	}

	stream, err := ipc.NewReader(in)
	if err != nil {
		// The schema has a type that the library does not know. Parquet's own types suffice for reading.
		return parseFeatures(described), nil //nolint:nilerr // see above
	}
	defer stream.Release()

	if described == "" {
		described, _ = stream.Schema().Metadata().GetValue(featuresKey)
	}
	return parseFeatures(described).withArrowFields(stream.Schema().Fields()), nil
}

func (p *parquetRows) advance() error {
	for p.unread == 0 {
		p.close()
		p.group++
		if p.group >= len(p.file.RowGroups()) {
			return io.EOF
		}

		group := &p.file.Metadata().RowGroups[p.group]
		if err := checkRowGroup(p.in, group, p.leaves, p.budget); err != nil {
			return brokenError("Parquet", err)
		}

		p.unread = group.NumRows
		p.pending = 0
	}

	p.unread--
	p.pending++
	return nil
}

func (p *parquetRows) decode(row *rowBuilder, values []any) {
	if !p.isOpen {
		for i, chunk := range p.file.RowGroups()[p.group].ColumnChunks() {
			p.leaves[i].pages = chunk.Pages()
		}
		p.isOpen = true
	}

	for _, leaf := range p.leaves {
		for range p.pending - 1 {
			leaf.skipRow()
		}
	}
	p.pending = 0

	row.addValues(int64(len(p.columns)))
	for i, column := range p.columns {
		values[i] = column.value(row, 0)
	}

	// No column may have more values for this row, or for this group after its last row.
	for _, leaf := range p.leaves {
		if v, ok := leaf.peek(); ok && (p.unread == 0 || v.RepetitionLevel() > 0) {
			panic(errColumnsDiffer)
		}
	}
}

func (p *parquetRows) close() {
	for _, leaf := range p.leaves {
		leaf.close()
	}
	p.isOpen = false
}
