package records

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/andybalholm/brotli"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"
)

var errPageSize = errors.New("the size of a page is wrong")

// checkRowGroup reads the headers of a row group's pages, and returns an error if decoding them would exceed a limit. The library
// decodes each page whole, and a page of a few bytes can have two billion values. The sizes in the file's index are no help, because
// the library believes the headers.
func checkRowGroup(in *io.SectionReader, group *format.RowGroup, leaves []*parquetLeaf, b *budget) error {
	if group.NumRows < 0 {
		return errColumnsDiffer
	}

	var total, inMemory int64
	for i, leaf := range leaves {
		chunk := &group.Columns[i].MetaData
		if group.NumRows == 0 && chunk.NumValues == 0 {
			continue
		}

		size, err := measureChunk(in, chunk, leaf.column, b)
		if err != nil {
			return err
		}

		if group.NumRows == 0 || size.values < group.NumRows {
			return fmt.Errorf("a row group has %d rows, but one of its columns has %d values", group.NumRows, size.values)
		}
		if size.values/group.NumRows > int64(maxValues) {
			return tooManyValues("row")
		}

		total += size.total
		inMemory += size.dictionary + size.largestPage
	}

	return cmp.Or(b.spendDecompressed(total), checkBatch(inMemory, in.Size()))
}

// chunkSize describes the pages of one column in a row group. All but values is in bytes, after decoding.
type chunkSize struct {
	values                         int64
	total, dictionary, largestPage int64
}

func measureChunk(file *io.SectionReader, chunk *format.ColumnMetaData, column *parquet.Column, b *budget) (size chunkSize, _ error) {
	offset := cmp.Or(chunk.DictionaryPageOffset, chunk.DataPageOffset)
	if offset < 0 || chunk.TotalCompressedSize < 0 || chunk.TotalCompressedSize > file.Size()-offset {
		return size, errors.New("a column is outside of the file")
	}

	// The index may name the same bytes any number of times.
	if err := b.spendDecompressed(chunk.TotalCompressedSize); err != nil {
		return size, err
	}

	const usualHeader = 256
	buffered := bufio.NewReaderSize(nil, usualHeader)

	for end := offset + chunk.TotalCompressedSize; offset < end; {
		rest := io.NewSectionReader(file, offset, end-offset)
		buffered.Reset(rest)

		var header format.PageHeader
		if err := thrift.NewDecoder(new(thrift.CompactProtocol).NewReader(buffered)).Decode(&header); err != nil {
			return size, fmt.Errorf("the header of a page: %w", err)
		}

		read, _ := rest.Seek(0, io.SeekCurrent) // Asking for the position cannot fail.
		offset += read - int64(buffered.Buffered())

		stored := int64(header.CompressedPageSize)
		if stored < 0 || stored > end-offset || header.UncompressedPageSize < 0 {
			return size, errPageSize
		}

		page := parquetPage{header: &header, body: io.NewSectionReader(file, offset, stored), codec: chunk.Codec, column: column}
		offset += stored

		values, decoded, err := page.measure(b)
		if err != nil {
			return size, err
		}

		size.total += decoded
		if header.Type == format.DictionaryPage {
			size.dictionary += decoded
			continue
		}
		size.values += values
		size.largestPage = max(size.largestPage, decoded)
	}
	return size, nil
}

// parquetPage is a page as it is stored.
type parquetPage struct {
	header *format.PageHeader
	body   *io.SectionReader
	codec  format.CompressionCodec
	column *parquet.Column
}

// measure returns the number of the page's values, and the bytes that they take when they are decoded.
func (p parquetPage) measure(b *budget) (values, size int64, _ error) {
	var encoding format.Encoding
	switch h := p.header; h.Type {
	case format.DataPage:
		values = int64(h.DataPageHeader.V.NumValues)
		encoding = h.DataPageHeader.V.Encoding
	case format.DataPageV2:
		values = int64(h.DataPageHeaderV2.V.NumValues)
		encoding = h.DataPageHeaderV2.V.Encoding
	case format.DictionaryPage:
		values = int64(h.DictionaryPageHeader.V.NumValues)
		encoding = h.DictionaryPageHeader.V.Encoding
	}
	if values < 0 {
		return 0, 0, errPageSize
	}

	// A value of a dictionary is decoded to its index. With a plain encoding, the page's own size is that of its values.
	const largestNumber = 8
	width := int64(minValueSize)
	switch {
	//nolint:staticcheck // Older writers use PlainDictionary.
	case encoding == format.RLEDictionary || encoding == format.PlainDictionary || encoding == format.Plain:
	case p.column.Type().Kind() == parquet.FixedLenByteArray:
		width = max(width, int64(p.column.Type().Length()))
	default:
		width = largestNumber
	}

	size = max(int64(p.header.UncompressedPageSize), values*width)
	if size > b.limit() {
		return 0, 0, b.exceeded()
	}
	if encoding != format.DeltaByteArray {
		return values, size, nil
	}

	// This encoding stores only what a text adds to the one before, so its size is in no header.
	if err := b.spendDecompressed(size); err != nil {
		return 0, 0, err
	}
	data, err := p.encodedValues()
	if err != nil {
		return 0, 0, err
	}
	return values, max(size, int64(parquet.DeltaByteArray.EstimateDecodeByteArraySize(data))), nil
}

// encodedValues returns the decompressed page without its levels.
func (p parquetPage) encodedValues() ([]byte, error) {
	data, err := io.ReadAll(p.body)
	if err != nil {
		return nil, err
	}

	// In version 2, the levels precede the compressed part.
	if p.header.Type == format.DataPageV2 {
		h := p.header.DataPageHeaderV2.V
		data = data[h.RepetitionLevelsByteLength:][h.DefinitionLevelsByteLength:]
		if len(data) == 0 || (h.IsCompressed.Valid && !h.IsCompressed.V) {
			return data, nil
		}
		return p.decompress(data)
	}

	if data, err = p.decompress(data); err != nil || p.header.Type == format.DictionaryPage {
		return data, err
	}

	// In version 1, each kind of levels starts with its length in four bytes.
	for _, highest := range []int{p.column.MaxRepetitionLevel(), p.column.MaxDefinitionLevel()} {
		if highest > 0 {
			data = data[4:][binary.LittleEndian.Uint32(data):]
		}
	}
	return data, nil
}

// decompress returns no more bytes than the header declares. The library's exported codecs take no such limit.
func (p parquetPage) decompress(data []byte) (_ []byte, err error) {
	limit := int(p.header.UncompressedPageSize)
	compressed := bytes.NewReader(data)

	var r io.Reader
	switch p.codec {
	case format.Brotli:
		r = brotli.NewReader(compressed)
	case format.Gzip:
		if r, err = gzip.NewReader(compressed); err != nil {
			return nil, err
		}
	case format.Zstd:
		decoder, err := zstd.NewReader(compressed, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow))
		if err != nil {
			return nil, err
		}
		defer decoder.Close()
		r = decoder
	case format.Snappy:
		if n, _ := snappy.DecodedLen(data); n > limit { // Decode reports a broken length.
			return nil, errPageSize
		}
		return snappy.Decode(nil, data)
	default:
		// LZ4 cannot expand more than 255 times.
		return parquet.LookupCompressionCodec(p.codec).Decode(nil, data)
	}
	return io.ReadAll(io.LimitReader(r, int64(limit)))
}
