package records

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"carillon/data/cache"
)

// maxWindow limits the memory for decompressing a zstd file. It is the default limit of
// the zstd program.
const maxWindow = 128 << 20

// compression is a supported compression of whole files. The zero value means none.
type compression struct {
	name, extension string
	magic           string // the first bytes of a file
}

var compressions = []compression{
	{name: "gzip", extension: ".gz", magic: "\x1F\x8B"},
	{name: "zstd", extension: ".zst", magic: "\x28\xB5\x2F\xFD"},
}

// decompress returns a reader of the decompressed file. The compression follows from the
// name's extension, and the first bytes must agree with it.
func decompress(name string, in io.Reader) (io.ReadCloser, error) {
	r := bufio.NewReaderSize(in, 1<<16)
	start, err := r.Peek(4)
	if err != nil && err != io.EOF {
		return nil, fmt.Errorf("%s: %w", name, err)
	}

	_, expected := cutCompression(name)
	var found compression
	for _, c := range compressions {
		if bytes.HasPrefix(start, []byte(c.magic)) {
			found = c
		}
	}

	switch {
	case expected == "" && found.name == "":
		return io.NopCloser(r), nil
	case expected == "":
		return nil, fmt.Errorf("%s: compressed with %s: expected a name with that extension, %s", name, found.name, name+found.extension)
	case len(start) == 0:
		return nil, fmt.Errorf("%s: empty: expected a %s file", name, expected)
	case expected != found.name:
		return nil, fmt.Errorf("%s: not compressed with %s, as its extension says: it starts with % x", name, expected, start)
	}

	return newDecompressor(name, expected, r)
}

// decompressor adds the file's name to the errors of the compression libraries.
type decompressor struct {
	name, compression string
	r                 io.ReadCloser
}

func newDecompressor(name, compression string, in io.Reader) (io.ReadCloser, error) {
	d := &decompressor{name: name, compression: compression}

	if compression == "gzip" {
		r, err := gzip.NewReader(in)
		if err != nil {
			return nil, d.explain(err)
		}
		d.r = r
		return d, nil
	}

	r, err := zstd.NewReader(in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow))
	if err != nil {
		return nil, d.explain(err)
	}
	d.r = r.IOReadCloser()
	return d, nil
}

func (d *decompressor) Read(p []byte) (int, error) {
	n, err := d.r.Read(p)
	return n, d.explain(err)
}

func (d *decompressor) Close() error { return d.r.Close() }

func (d *decompressor) explain(err error) error {
	switch {
	case err == nil || err == io.EOF:
		return err
	case errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("%s: incomplete: the %s data stops in the middle (%w)", d.name, d.compression, err)
	case errors.Is(err, zstd.ErrWindowSizeExceeded):
		return fmt.Errorf("%s: compressed with a window of more than %d MiB: compress it without --long or --ultra", d.name, maxWindow>>20)
	}
	return fmt.Errorf("%s: broken %s data: %w", d.name, d.compression, err)
}

// decompressWhole returns the content of a file whose format cannot be read as a stream: the file itself, or a temporary copy if it is
// compressed, as data.parquet.gz is. Closing the io.Closer removes the copy.
func decompressWhole(name string, in *io.SectionReader, b *budget) (*io.SectionReader, io.Closer, error) {
	if _, compression := cutCompression(name); compression == "" {
		return in, io.NopCloser(nil), nil
	}

	r, err := b.decompress(name, in)
	if err != nil {
		return nil, nil, err
	}
	defer r.Close()

	whole := &cache.TempFile{}
	if _, err := io.Copy(whole, r); err != nil {
		return nil, nil, errors.Join(err, whole.Close())
	}
	return whole.Reader(), whole, nil
}
