package records

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"unicode/utf8"

	"carillon/job"

	"github.com/parquet-go/parquet-go"
)

// maxDecompressed limits the decompressed size in bytes of a file such as data.parquet.gz. Parquet has its index at
// the end, so it cannot be read as a stream, and the whole decompressed file must be held in memory.
const maxDecompressed = 1 << 30

// parquetReader reads a Parquet file, one row group after the other.
type parquetReader struct {
	name    string
	file    *File
	columns []string
	index   string // the name given to pandas' index column, or ""
	root    *parquet.Column
	isFlat  bool // each row is one record

	groups []parquet.RowGroup // the row groups after the current one
	rows   parquet.Rows       // the current row group's rows, or nil
	batch  []parquet.Row      // rows that were read but not yet returned
	buffer []parquet.Row      // the storage of batch
	unread int64              // number of unread rows in the current row group

	size    int64 // file size in bytes
	content int64 // size of the returned rows in bytes
	n       int   // number of returned rows
}

// openParquet opens a Parquet file. It also accepts a file that is compressed as a whole, such as data.parquet.gz.
func openParquet(file *File, in *io.SectionReader, _ job.Dataset) (_ rowReader, _ io.Closer, err error) {
	name := file.Name
	at, size, err := randomAccess(name, in)
	if err != nil {
		return nil, nil, err
	}
	if err := checkParquet(name, at, size); err != nil {
		return nil, nil, err
	}

	defer recoverParquet(name, &err)
	f, err := parquet.OpenFile(at, size, parquet.SkipPageIndex(true), parquet.SkipBloomFilters(true))
	if err != nil {
		return nil, nil, fmt.Errorf("%s: broken Parquet: %w", name, err)
	}
	if bad := firstBadName(f.Root()); bad != "" {
		return nil, nil, fmt.Errorf("%s: broken Parquet: the name of the column %q is not UTF-8", name, bad)
	}

	p := &parquetReader{
		name:   name,
		file:   file,
		size:   size,
		root:   f.Root(),
		groups: f.RowGroups(),
		buffer: make([]parquet.Row, 64),
	}
	p.describeColumns(f)
	p.isFlat = !slices.ContainsFunc(p.columns, startsNesting)
	return p, io.NopCloser(nil), nil
}

// firstBadName returns the name of a column inside c that is not UTF-8, or "".
func firstBadName(c *parquet.Column) string {
	for _, inner := range c.Columns() {
		if !utf8.ValidString(inner.Name()) {
			return inner.Name()
		}
		if bad := firstBadName(inner); bad != "" {
			return bad
		}
	}
	return ""
}

// randomAccess returns the file itself, or a copy in memory if it is compressed.
func randomAccess(name string, in *io.SectionReader) (io.ReaderAt, int64, error) {
	if _, compression := cutCompression(name); compression == "" {
		return in, in.Size(), nil
	}

	r, err := decompress(name, in)
	if err != nil {
		return nil, 0, err
	}
	defer r.Close()

	data, err := io.ReadAll(io.LimitReader(r, maxDecompressed+1))
	if err != nil {
		return nil, 0, err
	}
	if len(data) > maxDecompressed {
		return nil, 0, fmt.Errorf(
			"%s: longer than %d MiB without its compression, the limit: decompress the file first (it is compressed inside)",
			name, maxDecompressed>>20)
	}

	return bytes.NewReader(data), int64(len(data)), nil
}

// checkParquet verifies the magic bytes at both ends of the file, and that the file is large enough for its index.
func checkParquet(name string, in io.ReaderAt, size int64) error {
	if size == 0 {
		return fmt.Errorf("%s: empty", name)
	}

	var start [8]byte
	if _, err := in.ReadAt(start[:4], 0); err != nil && err != io.EOF {
		return err
	}
	if string(start[:4]) == "PARE" {
		return fmt.Errorf("%s: encrypted Parquet files are not supported", name)
	}
	if string(start[:4]) != "PAR1" {
		return fmt.Errorf("%s: not a Parquet file: it starts with % x, expected PAR1", name, start[:4])
	}

	// The file ends with the length of its index in four bytes, and PAR1.
	var end [8]byte
	if _, err := in.ReadAt(end[:], max(size-8, 0)); err != nil && err != io.EOF {
		return err
	}
	index := int64(binary.LittleEndian.Uint32(end[:]))
	if size < 12 || string(end[4:]) != "PAR1" || index > size-12 {
		return fmt.Errorf("%s: incomplete: the file of %d bytes does not end with an index and PAR1", name, size)
	}

	return nil
}

// recoverParquet turns panics of the Parquet library, which broken files can cause, into
// errors.
func recoverParquet(name string, err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("%s: broken Parquet: %v", name, p)
	}
}

func (p *parquetReader) next() (r Record, err error) {
	defer recoverParquet(p.name, &err)

	for len(p.batch) == 0 {
		if err := p.read(); err != nil {
			return Record{}, err
		}
	}
	values := p.batch[0]
	p.batch = p.batch[1:]
	p.n++

	const valueBytes = 8 // the size counted for each value, besides the bytes of a string
	for _, v := range values {
		p.content += valueBytes
		if kind := v.Kind(); kind == parquet.ByteArray || kind == parquet.FixedLenByteArray {
			p.content += int64(len(v.ByteArray()))
		}
	}
	if tooExpanded(p.content, p.size) {
		return Record{}, fmt.Errorf(
			"%s: the rows have more than %d times the size of the file, the limit: if that is right, convert it to JSON Lines",
			p.name, maxExpansion)
	}

	if p.isFlat && !p.file.isWanted() {
		return Record{}, nil
	}

	from := fmt.Sprintf("%s, row %d", p.name, p.n)
	fields, err := assembleRow(p.root, values, from)
	r = Record{Fields: fields, Columns: p.columns, From: from, AllFields: true}
	if err != nil {
		return r, err
	}

	p.rename(r.Fields)
	return r, nil
}

// read reads the next rows into batch. The batch may be empty at the end of a row group;
// the next call starts the next row group.
func (p *parquetReader) read() error {
	if p.rows == nil {
		if len(p.groups) == 0 {
			return io.EOF
		}
		p.rows = p.groups[0].Rows()
		p.unread = p.groups[0].NumRows()
		p.groups = p.groups[1:]
	}

	n, err := p.rows.ReadRows(p.buffer)
	p.batch = p.buffer[:n]
	p.unread -= int64(n)

	if err != nil && err != io.EOF {
		return fmt.Errorf("%s: broken Parquet after row %d: %w", p.name, p.n+n, err)
	}

	if err == nil && n > 0 {
		return nil
	}

	// The row group has ended.
	if p.unread != 0 {
		return fmt.Errorf("%s: broken Parquet: a row group ends after row %d, but should have %d more", p.name, p.n+n, p.unread)
	}

	err = p.rows.Close()
	p.rows = nil
	return err
}
